"""The hosts of a test, as `make test-hosts` has them."""

from tests.hosts.conftest import site as site
