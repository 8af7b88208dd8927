"""The DynamoDB door. `kvnode/core/tables` has the operations.

connection.py   HTTP requests as messages to the node, and its replies as responses. Read this first
signatures.py   who has signed a request, and whether they may make it
"""
