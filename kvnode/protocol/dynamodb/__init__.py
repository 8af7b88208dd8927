"""DynamoDB's data as nodes and kvctl see it.

values.py     attribute values: their canonical form and size. Read this first
stored.py     tables and items as the values of registers
keys.py       the keys of those registers, which sort as DynamoDB sorts
errors.py     errors under DynamoDB's names
messages.py   between the door and its node, and between members
"""
