"""Dialling, as nodes and clients both do it.

Promises: a slow name server delays only the connections that need it. Never: knows a message.

    dialer.py      one ZeroMQ DEALER, kept connected to an address
    resolver.py    the numbers of a host name, looked up on a thread
"""
