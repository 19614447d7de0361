"""The file that somebody gives as a key: a cluster key, or a credential."""

from __future__ import annotations

import base64
import binascii
import logging
import os
import re
import stat
from codecs import BOM_UTF8, BOM_UTF16_LE

from distinv.credentials import Credential, is_credential, read_credential
from distinv.errors import ConfigError
from distinv.wire.seal import KEY_BYTES, KeySeal

LOGGER = logging.getLogger("distinv.keys")

KEY_VARIABLE = "DISTINV_KEY"
"""The environment variable that names the key file."""
_FILE_BYTES_MAX = 4_096
_FINGERPRINT = re.compile(r"[0-9a-fA-F]{8}")


def new_key() -> bytes:
    """A random cluster key."""
    return os.urandom(KEY_BYTES)


def load_key(value: bytes | str | os.PathLike[str] | None) -> bytes | None:
    """The cluster key that a user gave: its 32 bytes, or the path of a file that holds it.

    The file holds 32 raw bytes, 64 hex digits, or base64. Raises ConfigError, for a credential too.
    """
    secret = load_secret(value)
    if isinstance(secret, Credential):
        raise ConfigError(
            f"{'this' if isinstance(value, bytes) else value} is the credential of "
            f"{secret.claims.name!r}, and only the cluster key will do here: servers have it"
        )
    return secret


def load_secret(
    value: bytes | str | os.PathLike[str] | Credential | None,
) -> bytes | Credential | None:
    """A cluster key or a credential, as bytes or in a file. Raises ConfigError."""
    if value is None or isinstance(value, Credential):
        return value
    if isinstance(value, bytes):
        if is_credential(value):
            return read_credential(value, "the bytes given")
        if len(value) != KEY_BYTES:
            raise ConfigError(f"a cluster key has {KEY_BYTES} bytes, not {len(value)}")
        return value
    if value == "":
        raise ConfigError("the name of the key file is empty: see to --key, or to DISTINV_KEY")
    path = os.fspath(value)
    try:
        with open(path, "rb") as file:
            content = file.read(_FILE_BYTES_MAX)
            mode = os.fstat(file.fileno()).st_mode
    except OSError as error:
        if is_credential(os.fsencode(value)):
            raise ConfigError(
                "this is a credential itself, which others could read here: write it into a file "
                "that only you may read, and give the path of that"
            ) from None
        if len(str(value)) != KEY_BYTES and _decode_key(os.fsencode(value)) is not None:
            raise ConfigError(
                "this is the cluster key itself, which others could read here: write it into a "
                "file that only you may read, and give the path of that"
            ) from None
        raise ConfigError(f"cannot read the key file {path}: {error.strerror}") from None
    if os.name == "posix" and stat.S_ISREG(mode) and mode & stat.S_IROTH:
        LOGGER.warning(
            "everybody on this machine can read the key file %s: chmod 600 %s", path, path
        )
    if is_credential(content):
        return read_credential(content, path)
    key = _decode_key(content)
    if key is None:
        raise ConfigError(
            f"the key file {path} {'is empty' if not content.strip() else 'holds no key'}: a "
            "cluster key is 32 bytes, 64 hex digits or base64; a credential is what `distinv "
            "credential` has written"
        )
    return key


def key_print(key: bytes) -> str:
    """A cluster key's fingerprint, in eight hex digits: anybody may see it."""
    return KeySeal(key).key_print.hex()


def fingerprint_of(key: bytes | str | os.PathLike[str]) -> str:
    """Of a cluster key, its file, or the fingerprint itself. Raises ConfigError."""
    if isinstance(key, str) and _FINGERPRINT.fullmatch(key) and not os.path.exists(key):
        return key.lower()
    found = load_key(key)
    assert found is not None
    return key_print(found)


def _decode_key(content: bytes) -> bytes | None:
    if len(content) == KEY_BYTES:
        return content
    # PowerShell and Notepad write UTF-16 and byte order marks; cmd's `echo` keeps the quotes.
    text = content.replace(b"\0", b"").lstrip(BOM_UTF8 + BOM_UTF16_LE).strip().strip(b"\"'")
    for decode in (bytes.fromhex, _from_base64):
        try:
            key = decode(text.decode("ascii"))
        except (ValueError, binascii.Error):
            continue
        if len(key) == KEY_BYTES:
            return key
    return None


def _from_base64(text: str) -> bytes:
    return base64.b64decode(text, validate=True)
