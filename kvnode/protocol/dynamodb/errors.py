"""Errors of the DynamoDB door.

Promises: names and status codes are those by which SDKs decide whether to retry. Never: gives a status
of 500 or more to what a retry cannot mend.
"""

from __future__ import annotations

from typing import Any

import msgspec

VALIDATION, SERIALIZATION = "ValidationException", "SerializationException"
NOT_FOUND, IN_USE = "ResourceNotFoundException", "ResourceInUseException"
THROTTLED, OVER_CAPACITY = "ThrottlingException", "ProvisionedThroughputExceededException"
CONFLICTING, UNKNOWN_OPERATION = "TransactionConflictException", "UnknownOperationException"
INTERNAL, UNAVAILABLE = "InternalServerError", "ServiceUnavailable"
TOO_LARGE, HEAD_TOO_LARGE = "RequestEntityTooLarge", "RequestHeaderFieldsTooLarge"
STATUS = {INTERNAL: 500, UNAVAILABLE: 503, TOO_LARGE: 413, HEAD_TOO_LARGE: 431}
"""All others have 400."""
TRANSIENT = frozenset((THROTTLED, OVER_CAPACITY, CONFLICTING, UNAVAILABLE))
"""Errors that have left no trace, and may pass."""
CANCELLED, IN_PROGRESS = "TransactionCanceledException", "TransactionInProgressException"
PARAMETER_MISMATCH = "IdempotentParameterMismatchException"
CAPITALIZED = (CANCELLED, IN_PROGRESS, PARAMETER_MISMATCH)
"""The errors whose field the API's model spells `Message`."""
COUNTED = "table_errors_"
"""How the names of the counters of errors begin."""
MESSAGE_CHARS_MAX = 4_096


class ApiError(Exception):
    """A request has failed. `fields` go into the reply beside the message."""

    def __init__(self, name: str, message: str, **fields: Any) -> None:
        self.name, self.message, self.fields = name, message[:MESSAGE_CHARS_MAX], fields
        super().__init__(self.message)

    @property
    def status(self) -> int:
        """The HTTP status of the reply."""
        return STATUS.get(self.name, 400)

    @property
    def body(self) -> bytes:
        """The JSON of the reply."""
        kind = f"com.amazonaws.dynamodb.v20120810#{self.name}"
        reply = {"__type": kind, "message": self.message, **self.fields}
        if self.name in CAPITALIZED:
            reply["Message"] = self.message
        return msgspec.json.encode(reply)


def name_in(body: bytes) -> str:
    """The name of the error with this `ApiError.body`."""
    return body[:128].partition(b"#")[2].partition(b'"')[0].decode()


class KeyMismatch(ApiError):
    """A key does not match its table's schema."""


class TransactionOngoing(ApiError):
    """An item is part of another client's transaction."""


def invalid(message: str) -> ApiError:
    """A ValidationException."""
    return ApiError(VALIDATION, message)


def bad_value(message: str) -> ApiError:
    """A ValidationException about the value of a parameter."""
    return invalid(f"One or more parameter values were invalid: {message}")


def unsupported(what: str) -> ApiError:
    """The refusal of something that DynamoDB has."""
    return invalid(f"{what} is not supported by kvnode")
