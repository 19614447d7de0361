"""The `keyring` file, which persists a server's cluster keys after a rotation.

    <64 hex digits>         a key; the first key encrypts
    dropped <8 hex digits>  the fingerprint of a dropped key

A server that is restarted with the old key therefore continues with the cluster's current keys. A
server that is given a key it has never seen uses only that key.
"""

import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from attrs import define

from distinv._util.disk.durable import replacement
from distinv.errors import StorageError
from distinv.storage.failures import disk_failure
from distinv.wire.keyring import Keyring
from distinv.wire.seal import KeySeal

KEYRING_FILE = "keyring"
_LINE = re.compile(r"(?P<key>[0-9a-f]{64})|dropped (?P<fingerprint>[0-9a-f]{8})")


@define
class _KeyringFile:
    path: Path
    keys: list[bytes]
    dropped: list[bytes]

    def keep(self, keys: Sequence[bytes]) -> None:
        """Save `keys` atomically, and record removed keys as dropped. Raises StorageError."""
        gone = [KeySeal(key).key_print for key in self.keys if key not in keys]
        new = [KeySeal(key).key_print for key in keys]
        dropped = [each for each in dict.fromkeys([*self.dropped, *gone]) if each not in new]
        lines = [key.hex() for key in keys] + [f"dropped {each.hex()}" for each in dropped]
        try:
            with (
                replacement(self.path, name=f"{KEYRING_FILE}.new") as new_file,
                open(new_file, "x", encoding="ascii", opener=_open_private) as file,
            ):
                file.writelines(f"{line}\n" for line in lines)
        except OSError as error:
            raise disk_failure(self.path, error) from error
        self.keys, self.dropped = [*keys], dropped


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def open_keyring(data_dir: Path, given: bytes, log: Callable[[str], None]) -> Keyring:
    """Load the keyring of a server started with the cluster key `given`. Raises StorageError."""
    kept = _KeyringFile(data_dir / KEYRING_FILE, [], [])
    try:
        text = kept.path.read_text("ascii", "replace")
    except FileNotFoundError:
        kept.keys = [given]
        return Keyring(kept.keys, kept.keep)
    except OSError as error:
        raise disk_failure(kept.path, error) from error
    for line in text.split("\n")[:-1]:
        match = _LINE.fullmatch(line)
        if match is None:
            kept.keys = []
            break
        if match["key"]:
            kept.keys.append(bytes.fromhex(match["key"]))
        else:
            kept.dropped.append(bytes.fromhex(match["fingerprint"]))
    # `keep` ends every line with a newline, so a file without a final one has been cut.
    if not kept.keys or not text.endswith("\n"):
        raise StorageError(
            f"{kept.path} is damaged; delete it and start this server with the current cluster key"
        )
    own = KeySeal(given).key_print
    if own in kept.dropped:
        present = KeySeal(kept.keys[0]).key_print
        log(
            f"this server was started with the dropped cluster key {own.hex()}. It will use the "
            f"current key {present.hex()} instead. Replace the server's key file, because an "
            "empty or restored data directory needs the current key"
        )
    elif given not in kept.keys:
        # Do not save this key, because the next start may use the right key again.
        log(
            f"the configured cluster key {own.hex()} is not in the saved keyring, so the keyring "
            "is ignored"
        )
        kept.keys = [given]
    if len(kept.keys) > 1:
        having = ", ".join([KeySeal(key).key_print.hex() for key in kept.keys])
        log(
            f"a cluster key rotation is unfinished: this server accepts the keys {having} and "
            "encrypts with the first key. Finish the rotation with `distinv key`, or stop all "
            f"servers and delete {kept.path} on each server"
        )
    return Keyring(kept.keys, kept.keep)
