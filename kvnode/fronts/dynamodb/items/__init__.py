"""What a request of the DynamoDB door makes of an item.

change.py       a write as a function of a register, or as a step of a transaction. Read this first
receipts.py     how an item recognizes a write that comes again
expressions.py  the parser of conditions, updates and projections
documents.py    their meaning
reserved.py     the names that need a placeholder
"""
