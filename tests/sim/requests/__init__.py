"""Gets and puts while nodes fail, and who finds them down."""
