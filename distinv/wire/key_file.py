"""Loading of key files, which hold either a cluster key or a credential."""

import base64
import binascii
import logging
import os
import re
import stat
from codecs import BOM_UTF8, BOM_UTF16_LE

from distinv._util.disk.paths import expand_home
from distinv._util.setting_checks import check_type
from distinv.credentials import Credential, is_credential, read_credential
from distinv.errors import ConfigError
from distinv.wire.seal import KEY_BYTES, KeySeal

LOGGER = logging.getLogger("distinv.keys")

KEY_VARIABLE = "DISTINV_KEY"
"""The environment variable that names the key file."""
_FILE_BYTES_MAX = 4_096
_FINGERPRINT = re.compile(r"[0-9a-fA-F]{8}")
_DAMAGED_KEY = re.compile(r"^[^/\\]*[A-Za-z0-9+]{32}|[A-Za-z0-9+/]{32}=")
"""A long run of hex or base64 digits that is outside any directory, or ends with padding."""


def new_key() -> bytes:
    """Return a new random cluster key."""
    return os.urandom(KEY_BYTES)


def content_or_path[T](value: T) -> T | bytes:
    """Encode text that is a key file's content, so that it is not taken for a path.

    Apply this only to Python arguments. Other users can see a secret on a command line.
    """
    if isinstance(value, str) and _is_secret(value):
        return value.encode(errors="replace")
    return value


def anchored[T](key: T) -> T | str:
    """Make the relative path of an existing key file absolute. Return any other value unchanged.

    Symbolic links are kept, because a key rotation may point them to a new file.
    """
    if not isinstance(key, str | os.PathLike):
        return key
    path = expand_home(os.fsdecode(key))
    if os.path.isabs(path) or not os.path.exists(path):
        return key
    return os.path.join(os.getcwd(), path)


def require_path(name: str | None) -> None:
    """Raise ConfigError if the name of a key file is itself a key or a credential."""
    if name is not None and _is_secret(name):
        kind = "credential" if is_credential(name.encode(errors="replace")) else "cluster key"
        raise ConfigError(
            f"expected a file path, but got a {kind}; other users could read a {kind} that is "
            "passed this way, so save it in a file that only you can read, and pass the path"
        )


def _is_secret(text: str) -> bool:
    """Return whether text is a key or a credential, and not the name of an existing file."""
    if os.path.exists(text):
        return False
    content = text.encode(errors="replace")
    if is_credential(content):
        return True
    # Any path of 32 bytes would pass as a raw key.
    return len(content) != KEY_BYTES and _decode_key(content) is not None


def load_key(value: bytes | str | os.PathLike[str] | None) -> bytes | None:
    """Load a cluster key, given as the path of a key file or as its content in bytes.

    The file may hold 32 raw bytes, 64 hex digits, or base64. Raises ConfigError if the key is
    invalid or is a credential.
    """
    secret = load_secret(value)
    if isinstance(secret, Credential):
        raise ConfigError(
            f"{'this' if isinstance(value, bytes) else value} is the credential of "
            f"{secret.claims.name!r}, but the cluster key that the servers use is required here"
        )
    return secret


def load_secret(
    value: bytes | str | os.PathLike[str] | Credential | None,
) -> bytes | Credential | None:
    """Load a cluster key or a credential from bytes or from a file. Raises ConfigError."""
    if value is None or isinstance(value, Credential):
        return value
    if isinstance(value, bytes):
        return _secret_from_bytes(value)
    check_type("key", value, str | os.PathLike, "the path of a key file, or its content as bytes")
    if value == "":
        raise ConfigError("the key file name is empty; check --key and DISTINV_KEY")
    return _secret_from_file(value)


def _secret_from_bytes(value: bytes) -> bytes | Credential:
    if is_credential(value):
        return read_credential(value, "the given bytes")
    return key_from_bytes(value)


def key_from_bytes(value: bytes) -> bytes:
    """Return the cluster key in the content of a key file. Raises ConfigError."""
    key = _decode_key(value)
    if key is None:
        raise ConfigError(
            f"a cluster key must be {KEY_BYTES} bytes long, not {len(value)}, or be the content "
            "of a key file (64 hex digits or base64)"
        )
    return key


def _secret_from_file(name: str | os.PathLike[str]) -> bytes | Credential:
    """Read a key or a credential from a file, and warn if other users could read it too."""
    path = expand_home(os.fsdecode(name))
    require_path(path)
    try:
        with open(path, "rb") as file:
            content = file.read(_FILE_BYTES_MAX)
            mode = os.fstat(file.fileno()).st_mode
    except OSError as error:
        raise ConfigError(_explain_unreadable(path, error.strerror)) from None
    except ValueError:  # The name contains a null character, for example.
        raise ConfigError(_explain_unreadable(path, "invalid file name")) from None
    if os.name == "posix" and stat.S_ISREG(mode) and mode & stat.S_IROTH:
        LOGGER.warning("key file %s is readable by all users; run chmod 600 %s", path, path)
    if is_credential(content):
        return read_credential(content, path)
    key = _decode_key(content)
    if key is None:
        problem = "holds no key" if content.strip() else "is empty"
        raise ConfigError(
            f"key file {path} {problem}: expected a cluster key (32 bytes, 64 hex digits or "
            "base64) or the output of `distinv credential`"
        )
    return key


def _explain_unreadable(path: str, reason: str | None) -> str:
    """Explain why a key file cannot be read. A name that may be a secret is not repeated."""
    if _DAMAGED_KEY.search(path) or not path.isprintable():
        return (
            f"cannot read the key file: {reason}; its name is not shown, because it may be a "
            "damaged key"
        )
    return f"cannot read the key file {path}: {reason}"


def key_print(key: bytes) -> str:
    """Return a cluster key's fingerprint as eight hex digits. The fingerprint is not secret."""
    return KeySeal(key).key_print.hex()


def fingerprint_of(key: bytes | str | os.PathLike[str]) -> str:
    """Return the fingerprint of a key or key file. Raises ConfigError.

    If `key` is already a fingerprint, return it in lower case.
    """
    if isinstance(key, str) and _FINGERPRINT.fullmatch(key) and not os.path.exists(key):
        return key.lower()
    found = load_key(key)
    assert found is not None
    return key_print(found)


def _decode_key(content: bytes) -> bytes | None:
    """Return the key that is given as raw bytes, hex digits or base64, or None if there is none."""
    if len(content) == KEY_BYTES:
        return content
    # PowerShell and Notepad write UTF-16 and byte order marks; cmd's `echo` keeps the quotes.
    text = content.replace(b"\0", b"").lstrip(BOM_UTF8 + BOM_UTF16_LE).strip().strip(b"\"'")
    for decode in (bytes.fromhex, _from_base64):
        try:
            key = decode(text.decode("ascii"))
        except ValueError, binascii.Error:
            continue
        if len(key) == KEY_BYTES:
            return key
    return None


def _from_base64(text: str) -> bytes:
    return base64.b64decode(text, validate=True)
