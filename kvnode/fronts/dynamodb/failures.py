"""Failures of the core, as DynamoDB's errors.

Promises: SDKs retry those that may pass. Never: is used for a write that may have been made.
"""

from __future__ import annotations

from functools import partial

from kvnode.core.tasks.api import ProtocolErrors
from kvnode.protocol import causes
from kvnode.protocol.dynamodb.errors import (
    CONFLICTING,
    INTERNAL,
    THROTTLED,
    UNAVAILABLE,
    ApiError,
    invalid,
)
from kvnode.protocol.messages import Error, Failed


def error_of(failed: Failed) -> ApiError:
    """What a client is told of a failure that has left no trace."""
    if failed.error == Error.INVALID:
        return invalid(failed.sentence)
    if failed.cause in causes.CONTENDED:
        return ApiError(CONFLICTING, failed.sentence)
    return ApiError(THROTTLED if failed.error == Error.OVERLOADED else UNAVAILABLE, failed.sentence)


ERRORS = ProtocolErrors(ApiError, error_of, partial(ApiError, INTERNAL))
