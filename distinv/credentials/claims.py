"""The claims of a credential, their encoding, and the text form of a credential."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Iterable
from datetime import UTC, date, datetime, timedelta
from typing import Annotated, NamedTuple
from zlib import crc32

import msgspec
from msgspec import Meta

from distinv.credentials.rights import RIGHTS, SETS
from distinv.errors import ConfigError

NAME_BYTES_MAX = 40
LOCATIONS_MAX = 16
CLAIMS_BYTES_MAX = 200
"""Claims travel with every datagram of their holder."""
CREDENTIAL_PREFIX = "distinv-credential:"
_NOT_BASE64 = re.compile(r"[^\w-]")
_NUMBERS = {name: number for number, name in enumerate(RIGHTS)}

_Short = Annotated[str, Meta(min_length=1, max_length=CLAIMS_BYTES_MAX)]


def bit_of(right: str) -> int:
    """The right's place in `Claims.rights`."""
    return 1 << _NUMBERS[right]


class Claims(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Who somebody is, and what they may do."""

    name: _Short
    """The actor in the ledger."""
    rights: Annotated[int, Meta(ge=0, lt=1 << 31)]
    """One bit for each of `RIGHTS`."""
    expires_s: Annotated[int, Meta(ge=0, lt=1 << 40)] = 0
    """From this second since 1970 on it is worth nothing; 0: it has no end."""
    locations: Annotated[tuple[_Short, ...], Meta(max_length=LOCATIONS_MAX)] = ()
    """All that commands may touch; empty: everywhere."""

    def may(self, right: str) -> bool:
        return bool(self.rights & bit_of(right))

    def lacks(self, right: str) -> str:
        """What its holder is told who wants something that needs this right."""
        return (
            f"{self.name} may not do this: it needs the right {right!r}, and the credential allows "
            f"{', '.join(self.may_what) or 'nothing'}"
        )

    @property
    def may_what(self) -> tuple[str, ...]:
        """The rights by their names."""
        return tuple(right for right in RIGHTS if self.may(right))

    @property
    def expires(self) -> datetime | None:
        return datetime.fromtimestamp(self.expires_s, UTC) if self.expires_s else None

    def __str__(self) -> str:
        """What it allows, for people."""
        where = f" at {', '.join(self.locations)}" if self.locations else ""
        until = "" if self.expires is None else f", until {self.expires:%Y-%m-%d %H:%M} UTC"
        return f"{self.name} may {', '.join(self.may_what) or 'do nothing'}{where}{until}"


class Credential(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What its holder has. Whoever has this is taken for the holder: keep it like a key."""

    claims: Claims
    key_print: Annotated[bytes, Meta(min_length=4, max_length=4)]
    """The fingerprint of the cluster key that it was made with."""
    ticket_print: Annotated[bytes, Meta(min_length=4, max_length=4)]
    """What datagrams of holders of any credential under that key name instead."""
    ticket: Annotated[bytes, Meta(min_length=1, max_length=255)]
    """The claims as only a server can read them."""
    secret: Annotated[bytes, Meta(min_length=32, max_length=32)]
    """What its datagrams are sealed with, and the answers to them."""


encode_claims = msgspec.msgpack.Encoder().encode
_claims_decoder = msgspec.msgpack.Decoder(Claims)
_credential_decoder = msgspec.msgpack.Decoder(Credential)


def decode_claims(data: bytes) -> Claims | None:
    """None for bytes that are no claims."""
    try:
        claims: Claims = _claims_decoder.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return None
    return claims


class RevokedName(NamedTuple):
    """Nobody signs by this name any more."""

    name: str
    since: datetime
    by: str
    """Who wanted it; empty for somebody with the cluster key."""


SEEN = b"seen"
"""Answers who revokes a name that has been used lately."""


def encode_revoked(revoked: Iterable[tuple[str, int, str]]) -> bytes:
    """Names with the time in microseconds, and who wanted it."""
    return msgspec.msgpack.encode(list(revoked))


def revoked_names(data: bytes) -> tuple[RevokedName, ...]:
    """What `encode_revoked` has made, the last one first."""
    rows = msgspec.msgpack.decode(data, type=list[tuple[str, int, str]])
    rows.sort(key=lambda row: row[1], reverse=True)
    return tuple(
        [RevokedName(name, datetime.fromtimestamp(at / 1e6, UTC), by) for name, at, by in rows]
    )


# --- what somebody may do, as people write it -------------------------------------------------


def make_claims(
    name: str,
    may: str | Iterable[str],
    *,
    locations: Iterable[str] = (),
    expires: str | date | timedelta | None = None,
) -> Claims:
    """Check what somebody is to be allowed.

    `may`: rights and sets of them, as a list or with commas between them. `expires`: a day, which
    is included, a moment, or a span from now on; in UTC unless it names a zone. Raises ConfigError.
    """
    if not isinstance(name, str) or not name.strip() or not name.isprintable():
        raise ConfigError(f"a credential's name is printable text, and {name!r} is not")
    name = name.strip()
    if len(name.encode("utf-8", "replace")) > NAME_BYTES_MAX:
        raise ConfigError(f"a credential's name has at most {NAME_BYTES_MAX} bytes: {name!r}")
    places = (locations,) if isinstance(locations, str) else tuple(dict.fromkeys(locations))
    for place in places:
        if not place or not place.isprintable():
            raise ConfigError(f"a location's name is printable text here, and {place!r} is not")
    rights = _rights(may)
    if places and "catalogue" in rights:
        raise ConfigError(
            "items belong to no location, so who may change the catalogue cannot be limited to "
            "some: leave out `catalogue` or the locations"
        )
    bits = sum(map(bit_of, rights))
    claims = Claims(name, bits, _seconds(expires), places)
    if len(places) > LOCATIONS_MAX or len(encode_claims(claims)) > CLAIMS_BYTES_MAX:
        raise ConfigError(
            f"a credential names at most {LOCATIONS_MAX} locations, in {CLAIMS_BYTES_MAX} bytes "
            "with everything else: make several, or leave the locations out"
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
                f"there is no right {word!r}: choose of {', '.join(RIGHTS)}, "
                f"or of the sets {', '.join(SETS)}"
            )
        rights.update(dict.fromkeys(found))
    if not rights:
        raise ConfigError(f"say what it may do: {', '.join([*RIGHTS, *SETS])}")
    return tuple(rights)


def _seconds(expires: str | date | timedelta | None) -> int:
    """Raises ConfigError."""
    try:
        return _seconds_of(expires)
    except OverflowError:
        raise ConfigError(f"{expires} is too far away: leave the end out") from None


def _seconds_of(expires: str | date | timedelta | None) -> int:
    if expires is None:
        return 0
    if isinstance(expires, str):
        expires = _moment(expires.strip())
    if isinstance(expires, timedelta):
        expires = datetime.now(UTC) + expires
    elif not isinstance(expires, datetime):
        expires = datetime(expires.year, expires.month, expires.day) + timedelta(days=1)
    expires = expires.replace(tzinfo=expires.tzinfo or UTC).astimezone(UTC)
    if expires <= datetime.now(UTC):
        raise ConfigError(f"{expires:%Y-%m-%d %H:%M} UTC is over already: give a later end")
    return int(expires.timestamp())


def _moment(text: str) -> date | timedelta:
    try:
        if text[-1:] in "dD" and text[:-1].isdigit():
            return timedelta(days=int(text[:-1]))
        return date.fromisoformat(text) if len(text) <= 10 else datetime.fromisoformat(text)
    except (ValueError, OverflowError):
        raise ConfigError(
            f"{text!r:.60} is no end: give a day (2027-01-31), a moment (2027-01-31T18:00), or a "
            "number of days from now on (90d)"
        ) from None


# --- its file ---------------------------------------------------------------------------------


def write_credential(credential: Credential) -> str:
    """The text of a credential's file."""
    body = msgspec.msgpack.encode(credential)
    body += crc32(body).to_bytes(4, "big")
    text = base64.urlsafe_b64encode(body).decode("ascii").rstrip("=")
    return f"# {credential.claims}. Whoever has this file may do so.\n{CREDENTIAL_PREFIX}{text}\n"


def is_credential(content: bytes) -> bool:
    """Whether a file is meant to hold one, whole or not; PowerShell writes such files in UTF-16."""
    return CREDENTIAL_PREFIX.encode() in content.replace(b"\0", b"")


def read_credential(content: bytes, where: str) -> Credential:
    """What a credential's file holds, also when its lines were broken or joined on the way.

    `where` names the file. Raises ConfigError.
    """
    lines = content.decode("ascii", "ignore").replace("\0", "").splitlines()
    text = "".join([line.strip() for line in lines if not line.lstrip().startswith("#")])
    if CREDENTIAL_PREFIX not in text:  # it stands on one line with the comment
        text = "".join(lines)
    text = _NOT_BASE64.sub("", text.partition(CREDENTIAL_PREFIX)[2])
    try:
        data = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
        body, checksum = data[:-4], data[-4:]
        if crc32(body).to_bytes(4, "big") == checksum:
            credential: Credential = _credential_decoder.decode(body)
            return credential
    except (binascii.Error, msgspec.MsgspecError, ValueError):
        pass
    raise ConfigError(
        f"the credential in {where} is damaged: copy the file again, or make another one with "
        "`distinv credential`"
    )
