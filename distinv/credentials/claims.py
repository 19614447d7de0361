"""The claims of a credential, their encoding, and the text form of a credential."""

import base64
import binascii
import re
from collections.abc import Iterable
from datetime import UTC, date, datetime, timedelta
from typing import Annotated, NamedTuple
from zlib import crc32

import msgspec
from msgspec import Meta

from distinv._util.times import (
    DAY_END,
    parse_time,
)
from distinv.credentials.rights import RIGHTS, SETS
from distinv.errors import ConfigError

NAME_BYTES_MAX = 40
LOCATIONS_MAX = 16
CLAIMS_BYTES_MAX = 200
"""Maximum size of the encoded claims. They are sent with every datagram from the credential's
holder.
"""
CREDENTIAL_PREFIX = "distinv-credential:"
_NOT_BASE64 = re.compile(r"[^\w-]")
_NUMBERS = {name: number for number, name in enumerate(RIGHTS)}

_Short = Annotated[str, Meta(min_length=1, max_length=CLAIMS_BYTES_MAX)]


def bit_of(right: str) -> int:
    """Return the bit for a right in `Claims.rights`."""
    return 1 << _NUMBERS[right]


class Claims(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The name, rights, expiry and locations of a credential's holder."""

    name: _Short
    """The holder's name, recorded as the actor in the ledger."""
    rights: Annotated[int, Meta(ge=0, lt=1 << 31)]
    """Bit mask with one bit for each of `RIGHTS`."""
    expires_s: Annotated[int, Meta(ge=0, lt=1 << 40)] = 0
    """Expiry time in seconds since the epoch, or 0 for no expiry."""
    locations: Annotated[tuple[_Short, ...], Meta(max_length=LOCATIONS_MAX)] = ()
    """Locations that the holder's commands may change; empty means all."""

    def may(self, right: str) -> bool:
        return bool(self.rights & bit_of(right))

    def lacks(self, right: str) -> str:
        """Return the error message for a request that needs `right`, which the holder lacks."""
        return (
            f"{self.name} may not do this: it needs the {right!r} right, but its credential "
            f"allows {', '.join(self.may_what) or 'nothing'}"
        )

    @property
    def may_what(self) -> tuple[str, ...]:
        """Names of the granted rights."""
        return tuple(right for right in RIGHTS if self.may(right))

    @property
    def expires(self) -> datetime | None:
        return datetime.fromtimestamp(self.expires_s, UTC) if self.expires_s else None

    def __str__(self) -> str:
        """Return a human-readable summary of the claims."""
        where = f" at {', '.join(self.locations)}" if self.locations else ""
        until = "" if self.expires is None else f", until {self.expires:%Y-%m-%d %H:%M} UTC"
        return f"{self.name} may {', '.join(self.may_what) or 'do nothing'}{where}{until}"


class Credential(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A client's credential. Keep it secret, because anyone who has it can act as its holder."""

    claims: Claims
    key_print: Annotated[bytes, Meta(min_length=4, max_length=4)]
    """Fingerprint of the cluster key that the credential was created with."""
    ticket_print: Annotated[bytes, Meta(min_length=4, max_length=4)]
    """A second fingerprint of the cluster key, distinct from `key_print`, that is sent in
    datagrams.
    """
    ticket: Annotated[bytes, Meta(min_length=1, max_length=255)]
    """The claims, encrypted so that only servers can read them."""
    secret: Annotated[bytes, Meta(min_length=32, max_length=32)]
    """Key that encrypts the datagrams between the credential's holder and the servers."""

    def __repr__(self) -> str:
        return f"<Credential {self.claims!r}>"


encode_claims = msgspec.msgpack.Encoder().encode
_claims_decoder = msgspec.msgpack.Decoder(Claims)
_credential_decoder = msgspec.msgpack.Decoder(Credential)


def decode_claims(data: bytes) -> Claims | None:
    """Decode claims, or return None if the data is invalid."""
    try:
        claims: Claims = _claims_decoder.decode(data)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return None
    return claims


class RevokedName(NamedTuple):
    """A name whose credentials are revoked."""

    name: str
    since: datetime
    by: str
    """Name of the client that revoked it; empty if that client used the cluster key."""


SEEN = b"seen"
"""Reply to a revocation request if a client has recently used the name being revoked."""


def encode_revoked(revoked: Iterable[tuple[str, int, str]]) -> bytes:
    """Encode a list of revocations. Each is a tuple of the revoked name, the time in microseconds,
    and the name of the client that revoked it.
    """
    return msgspec.msgpack.encode(list(revoked))


def revoked_names(data: bytes) -> tuple[RevokedName, ...]:
    """Decode a list of revocations, and sort it with the most recent first."""
    rows = msgspec.msgpack.decode(data, type=list[tuple[str, int, str]])
    rows.sort(key=lambda row: row[1], reverse=True)
    return tuple(
        [RevokedName(name, datetime.fromtimestamp(at / 1e6, UTC), by) for name, at, by in rows]
    )


# --- parsing user input -----------------------------------------------------------------------


def make_claims(
    name: str,
    may: str | Iterable[str],
    *,
    locations: Iterable[str] = (),
    expires: str | date | timedelta | None = None,
) -> Claims:
    """Validate and build the claims for a new credential.

    Args:
        name: The holder's name, which the ledger records as the actor.
        may: Rights or sets of rights, as an iterable or a comma-separated string.
        locations: Locations where the holder may change stock; by default, all.
        expires: The last valid date, a point in time, or a duration from now. A string can be an
            ISO 8601 date or time, or a number of days such as `90d`. Times are in UTC unless they
            have a time zone. By default the credential never expires.

    Raises:
        ConfigError: An argument is invalid, or the claims are too large.
    """
    if not isinstance(name, str) or not name.strip() or not name.isprintable():
        raise ConfigError(f"a credential's name must be printable text, not {name!r}")
    name = name.strip()
    if len(name.encode("utf-8", "replace")) > NAME_BYTES_MAX:
        raise ConfigError(
            f"a credential's name must be at most {NAME_BYTES_MAX} bytes long: {name!r}"
        )
    location_names = (locations,) if isinstance(locations, str) else tuple(dict.fromkeys(locations))
    for location in location_names:
        if not location or not location.isprintable():
            raise ConfigError(
                f"a location in a credential must be printable text, not {location!r}"
            )
    rights = _rights(may)
    if location_names and "catalogue" in rights:
        raise ConfigError(
            "the `catalogue` right cannot be limited to locations, because items belong to no "
            "location; omit the right or the locations"
        )
    bits = sum(map(bit_of, rights))
    claims = Claims(name, bits, _seconds(expires), location_names)
    if len(location_names) > LOCATIONS_MAX or len(encode_claims(claims)) > CLAIMS_BYTES_MAX:
        raise ConfigError(
            f"a credential can have at most {LOCATIONS_MAX} locations, and its claims must fit "
            f"in {CLAIMS_BYTES_MAX} bytes; create several credentials, or omit the locations"
        )
    return claims


def _rights(may: str | Iterable[str]) -> tuple[str, ...]:
    given = may.split(",") if isinstance(may, str) else may
    rights: dict[str, None] = {}
    for each in given:
        word = each.strip().lower()
        if not word:
            continue
        found = SETS.get(word) or ((word,) if word in RIGHTS else ())
        if not found:
            raise ConfigError(
                f"unknown right {word!r}; choose from {', '.join(RIGHTS)}, or from the sets "
                f"{', '.join(SETS)}"
            )
        rights.update(dict.fromkeys(found))
    if not rights:
        raise ConfigError(
            f"at least one right is required; choose from {', '.join([*RIGHTS, *SETS])}"
        )
    return tuple(rights)


def _seconds(expires: str | date | timedelta | None) -> int:
    """Convert an expiry to seconds since the epoch, or 0 for None. Raises ConfigError."""
    try:
        return _seconds_of(expires)
    except OverflowError:
        raise ConfigError(f"expiry {expires} is too far in the future; omit it instead") from None


def _seconds_of(expires: str | date | timedelta | None) -> int:
    if expires is None:
        return 0
    if isinstance(expires, str):
        expires = _parse_expiry(expires.strip())
    if isinstance(expires, timedelta):
        expires = datetime.now(UTC) + expires
    elif not isinstance(expires, datetime):
        expires = datetime(expires.year, expires.month, expires.day) + timedelta(days=1)
    expires = expires.replace(tzinfo=expires.tzinfo or UTC).astimezone(UTC)
    if expires <= datetime.now(UTC):
        raise ConfigError(f"expiry {expires:%Y-%m-%d %H:%M} UTC is in the past")
    return int(expires.timestamp())


def _parse_expiry(text: str) -> date | timedelta:
    try:
        if text[-1:] in "dD" and text[:-1].isdigit():
            return timedelta(days=int(text[:-1]))
        at = parse_time(text, DAY_END, zone=UTC)
        return at.date() if len(text) <= 10 else at
    except ValueError, OverflowError:
        raise ConfigError(
            f"invalid expiry {text!r:.60}: expected a date (2027-01-31), a timestamp "
            "(2027-01-31T18:00) or a number of days (90d)"
        ) from None


# --- file format ------------------------------------------------------------------------------


def write_credential(credential: Credential) -> str:
    """Return the text of a credential file: a comment line, then the encoded credential."""
    body = msgspec.msgpack.encode(credential)
    body += crc32(body).to_bytes(4, "big")
    text = base64.urlsafe_b64encode(body).decode("ascii").rstrip("=")
    return (
        f"# {credential.claims}. Anyone with this file has these "
        f"rights.\n{CREDENTIAL_PREFIX}{text}\n"
    )


def is_credential(content: bytes) -> bool:
    """Return whether the data looks like a credential, even if it is damaged or encoded in UTF-16
    (as PowerShell writes it).
    """
    return CREDENTIAL_PREFIX.encode() in content.replace(b"\0", b"")


def read_credential(content: bytes, where: str) -> Credential:
    """Parse a credential file, even if its lines were wrapped or joined in transit.

    `where` names the source in error messages. Raises ConfigError.
    """
    lines = content.decode("ascii", "ignore").replace("\0", "").splitlines()
    text = "".join([line.strip() for line in lines if not line.lstrip().startswith("#")])
    if CREDENTIAL_PREFIX not in text:  # The credential was pasted onto the comment line.
        text = "".join(lines)
    text = _NOT_BASE64.sub("", text.partition(CREDENTIAL_PREFIX)[2])
    try:
        data = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
        body, checksum = data[:-4], data[-4:]
        if crc32(body).to_bytes(4, "big") == checksum:
            credential: Credential = _credential_decoder.decode(body)
            return credential
    except binascii.Error, msgspec.MsgspecError, ValueError:
        pass
    raise ConfigError(
        f"the credential in {where} is damaged: copy the file again, or create a new one with "
        "`distinv credential`"
    )
