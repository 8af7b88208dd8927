"""The list of identities: who is known to a node, by which credentials, and in which role.

Promises: a list is taken whole or not at all, and an error names the line. A credential belongs to
one identity. Never: holds a password or secret key, or repeats a wrong line, where one may stand.

    # NAME  ROLE   CREDENTIALS
    n1      node   key=BASE64
    app     write  key=BASE64 password=SHA256 cert=BASE64

`key` is a public CURVE key. `password` is the SHA-256 of a password for the Redis door; `kvctl auth
new` draws passwords of 256 bits, so a slow hash would add nothing. `old_password` is a second one,
which counts while clients change to the first. `cert` is a client certificate for the memcached
door, in DER. `db=`, `tables=` and `channels=` give it a scope (`scopes.py`).
"""

from __future__ import annotations

import hashlib
import hmac
from base64 import b64decode, b64encode
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterable

from msgspec import Struct

from kvnode import config
from kvnode.auth.roles import ROLES, Role
from kvnode.auth.scopes import SCOPE_FIELDS, Scope, parse_scope
from kvnode.protocol.names import valid_name

KEY_BYTES = 32
"""The length of a CURVE key, and of a SHA-256."""
CREDENTIALS = ("key", "password", "old_password", "cert")


class AuthProblem(Exception):
    """Why a key, a certificate or a list of identities cannot be used, as a sentence."""


class Principal(Struct, frozen=True):
    """An identity: one line of the list. A credential that it lacks is empty."""

    name: str
    role: Role
    key: bytes = b""
    password: bytes = b""
    """The SHA-256 of the password."""
    cert: bytes = b""
    old_password: bytes = b""
    scope: Scope | None = None

    @property
    def line(self) -> str:
        """This identity as a line of the list, without the line end."""
        texts = (
            key_text(self.key),
            self.password.hex(),
            self.old_password.hex(),
            key_text(self.cert),
        )
        given = [f"{kind}={text}" for kind, text in zip(CREDENTIALS, texts, strict=True) if text]
        if self.scope is not None:
            given.append(str(self.scope))
        return " ".join([self.name, str(self.role), *given])


def key_text(key: bytes) -> str:
    """A public key as it stands in the list and in the log."""
    return b64encode(key).decode()


def password_hash(password: bytes) -> bytes:
    """What the list keeps of a password."""
    return hashlib.sha256(password).digest()


def access_secret(cluster_secret: bytes, name: bytes, password: bytes) -> str:
    """The secret with which an identity signs requests to the DynamoDB door. `password` is the hash in
    the list, which is of no use without the cluster's secret key.
    """
    return hmac.digest(cluster_secret, b"dynamodb %b %b" % (name, password), "sha256").hex()


def fingerprint(cert: bytes) -> str:
    """The SHA-256 of a certificate in DER, as `openssl x509 -fingerprint -sha256` prints it."""
    return hashlib.sha256(cert).digest().hex(":").upper()


class Identities:
    """A whole list, for look-up. It never changes, so threads may share it."""

    def __init__(self, identities: Iterable[Principal]) -> None:
        self.by_name = {identity.name: identity for identity in identities}
        self.by_key = {key_text(each.key): each for each in self.by_name.values() if each.key}
        self.scoped = sum(each.scope is not None for each in self.by_name.values())
        self.by_fingerprint = {
            fingerprint(each.cert): each for each in self.by_name.values() if each.cert
        }

    def with_password(self, name: bytes, password: bytes) -> Principal | None:
        """The identity of this name, if that is its password. The time taken tells neither."""
        identity = self.by_name.get(name.decode("latin-1"))
        listed = (identity.password, identity.old_password) if identity else (b"", b"")
        given = password_hash(password)
        right = [hmac.compare_digest(given, each or bytes(KEY_BYTES)) for each in listed]
        return identity if any(right) else None

    @property
    def digest(self) -> str:
        """A short hash that is the same for equal lists, whatever their order and comments."""
        lines = sorted(identity.line for identity in self.by_name.values())
        return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:12]


def parse_identities(text: bytes) -> Identities:
    """The identities in the text of a list. Raises `AuthProblem`."""
    if len(text) > config.AUTH_FILE_BYTES_MAX:
        raise AuthProblem(f"a list of identities has at most {config.AUTH_FILE_BYTES_MAX:,} bytes")
    if text.startswith((BOM_UTF8, BOM_UTF16_LE, BOM_UTF16_BE)):
        raise AuthProblem("it begins with a byte order mark: save it as UTF-8 without one")
    identities = []
    first_at: dict[tuple[str, str | bytes], int] = {}
    for number, line in enumerate(text.splitlines(), 1):
        words = words_of(line)
        if not words:
            continue
        try:
            _check_separators(line)
            identity = _identity(words)
        except AuthProblem as problem:
            raise AuthProblem(f"line {number}: {problem}") from None
        for kind in ("name", "key", "cert"):
            value = getattr(identity, kind)
            if value and (first := first_at.setdefault((kind, value), number)) != number:
                raise AuthProblem(f"line {number}: this {kind} is already in line {first}")
        identities.append(identity)
    return Identities(identities)


def words_of(line: bytes) -> list[str]:
    """The words of a line, without its comment. The first one is the name."""
    return [word.decode("latin-1") for word in line.partition(b"#")[0].split()]


def _check_separators(line: bytes) -> None:
    """Refuse a `#` inside a word, unless it cannot be part of that word and hides no field."""
    before, mark, comment = line.partition(b"#")
    if "\N{NO-BREAK SPACE}".encode() in before:
        raise AuthProblem("it has a no-break space: use an ordinary one")
    if not mark or before[-1:].isspace():
        return
    kind = words_of(before)[-1].partition("=")[0]
    hides_field = any(f"{field}=".encode() in comment for field in CREDENTIALS + SCOPE_FIELDS)
    if hides_field or kind not in (*CREDENTIALS, "db"):
        raise AuthProblem(
            "a # is inside a word: no name or prefix may have one, and a comment needs a space before it"
        )


def _identity(words: list[str]) -> Principal:
    if len(words) < 3:
        raise AuthProblem("expected NAME ROLE and at least one of key=, password=, cert=")
    name, role, *rest = words
    if not valid_name(name):
        raise AuthProblem("a name has at most 64 letters, digits and . _ -")
    if role not in ROLES:
        raise AuthProblem(f"the role must be one of {', '.join(ROLES)}")
    fields: dict[str, str] = {}
    for word in rest:
        kind, _, text = word.partition("=")
        if kind not in CREDENTIALS + SCOPE_FIELDS or kind in fields:
            expected = "=, ".join(CREDENTIALS + SCOPE_FIELDS)
            raise AuthProblem(f"expected {expected}=, each at most once")
        fields[kind] = text
    found = {kind: _credential(kind, text) for kind, text in fields.items() if kind in CREDENTIALS}
    if not found:
        raise AuthProblem("expected at least one of key=, password=, cert=")
    if ROLES[role] == Role.NODE and fields.keys() != {"key"}:
        raise AuthProblem("an identity of role node has a key and nothing else")
    try:
        scope = parse_scope({kind: fields[kind] for kind in SCOPE_FIELDS if kind in fields})
    except ValueError as error:
        raise AuthProblem(str(error)) from None
    return Principal(name, ROLES[role], scope=scope, **found)


def _credential(kind: str, text: str) -> bytes:
    try:
        value = bytes.fromhex(text) if "password" in kind else b64decode(text, validate=True)
    except ValueError:
        value = b""
    if not value or (kind != "cert" and len(value) != KEY_BYTES):
        forms = {"key": "32 bytes in base64", "password": "a SHA-256 in hex", "cert": "base64"}
        raise AuthProblem(f"{kind}= must be {forms[kind.removeprefix('old_')]}")
    return value
