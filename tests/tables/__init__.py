"""The DynamoDB door. `tests/apps` has the clients of others, and `tests/suites` the conformance suite."""
