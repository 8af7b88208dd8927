"""What is concluded from reports, and how it is shown."""
