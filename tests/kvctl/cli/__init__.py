"""Commands as they are typed: their contract, their help, and their end."""
