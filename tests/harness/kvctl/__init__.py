"""What the command line, the clients and the console are tested with."""
