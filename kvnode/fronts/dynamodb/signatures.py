"""AWS Signature Version 4, as a keyed node checks it for each request.

Promises: a request passes only if an identity with the role for it has signed its body, its operation and
its time. Never: repeats a name that it does not know.
"""

from __future__ import annotations

import hmac
import re
from functools import lru_cache, partial
from hashlib import sha256
from posixpath import normpath
from urllib.parse import quote

from msgspec import Struct

from kvnode import config
from kvnode.auth.guard import Login
from kvnode.auth.identities import access_secret
from kvnode.fronts.dynamodb.dates import amz_date, signed_at
from kvnode.fronts.dynamodb.scopes import call_in_scope
from kvnode.protocol.dynamodb.errors import ApiError
from kvnode.protocol.types import WallMillis

AUTHORIZATION = re.compile(
    rb"AWS4-HMAC-SHA256 +Credential=([^/]+)/(\d{8}/[^/]*/dynamodb/aws4_request), *"
    rb"SignedHeaders=([^,]+), *Signature=([0-9a-f]{64})"
)
MUST_BE_SIGNED = frozenset((b"host", b"x-amz-target"))


class HttpRequest(Struct, gc=False):
    """The names of its headers are in lower case, and repeated ones are joined by commas."""

    url: bytes
    headers: dict[bytes, bytes]
    body: bytes
    is_health_check: bool = False
    error: ApiError | None = None
    """Why it is refused before it reaches the node."""
    head_only: bool = False
    """Whether the response has no body."""
    is_http_10: bool = False


@lru_cache(256)
def _signing_key(cluster_secret: bytes, name: bytes, password: bytes, scope: bytes) -> bytes:
    key = b"AWS4" + access_secret(cluster_secret, name, password).encode()
    for part in scope.split(b"/"):
        key = hmac.digest(key, part, "sha256")
    return key


def unsigned(login: Login, error: str) -> ApiError:
    """Count a request without a whole signature, and return its error."""
    login.refuse("anonymous", "sent a request without a whole signature")
    return ApiError(
        error,
        "This cluster requires authentication: sign with Signature Version 4 (kvctl auth aws NAME)",
    )


def authorize(
    request: HttpRequest, operation: str, login: Login, secret: bytes, wall: WallMillis
) -> None:
    """Let a request pass, under the cluster's secret key. Raises `ApiError`."""
    headers, date = request.headers, amz_date(request.headers)
    found = AUTHORIZATION.fullmatch(headers.get(b"authorization", b""))
    signed = dict.fromkeys(found[3].split(b";")) if found else {}
    if not (
        found and MUST_BE_SIGNED <= signed.keys() <= headers.keys() and found[2][:8] == date[:8]
    ):
        raise unsigned(login, "IncompleteSignatureException")
    name, scope, listed, signature = found.groups()
    if abs(wall - signed_at(date)) > config.SIGNATURE_MS:
        login.refuse("password", "sent a signature of another time")
        why = "Signature expired: its X-Amz-Date is more than 15 minutes from this node's time"
        raise ApiError("InvalidSignatureException", why)
    path, _, query = request.url.partition(b"?")
    lines = [b"%b:%b" % (each, b" ".join(headers[each].split())) for each in signed]
    canonical = (
        b"POST",
        _canonical_path(path),
        _canonical_query(query),
        *lines,
        b"",
        listed,
        _hex(request.body),
    )
    text = b"\n".join((b"AWS4-HMAC-SHA256", date, scope, _hex(b"\n".join(canonical))))

    def fits(password: bytes) -> bool:
        expected = hmac.digest(_signing_key(secret, name, password, scope), text, "sha256")
        return hmac.compare_digest(expected.hex().encode(), signature)

    if login.by_signature(name, fits) is None:
        if not login.has_password(name):
            why = "The security token included in the request is invalid: the access key is unknown"
            raise ApiError("UnrecognizedClientException", why)
        why = "The signature does not match: the secret of this access key is wrong"
        raise ApiError("InvalidSignatureException", why)
    if not login.permits(operation, partial(call_in_scope, operation, request.body)):
        raise ApiError("AccessDeniedException", login.denial(operation))


def _canonical_path(path: bytes) -> bytes:
    normal = normpath(b"/" + path.lstrip(b"/"))
    if path.endswith(b"/") and normal != b"/":
        normal += b"/"
    return quote(normal).encode()


def _canonical_query(query: bytes) -> bytes:
    pairs = sorted(pair.partition(b"=")[::2] for pair in query.split(b"&") if pair)
    return b"&".join(map(b"=".join, pairs))


def _hex(data: bytes) -> bytes:
    return sha256(data).hexdigest().encode()
