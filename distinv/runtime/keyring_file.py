"""The cluster keys of one server, in its data directory, once they have been changed while it ran.

    <64 hex digits>         a key; the first one seals
    dropped <8 hex digits>  the fingerprint of one that is not used any more

So a server that is started with the key of before goes on with those that the others have. One that
is given a key which was never here uses that alone.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from attrs import define

from distinv.errors import StorageError
from distinv.inventory.database.file import sync_directory
from distinv.storage.failures import disk_failure
from distinv.wire.keyring import Keyring
from distinv.wire.seal import KeySeal

KEYRING_FILE = "keyring"
_LINE = re.compile(r"(?:(dropped) )?([0-9a-f]{64}|[0-9a-f]{8})")


@define
class _Kept:
    path: Path
    keys: list[bytes]
    dropped: list[bytes]

    def keep(self, keys: Sequence[bytes]) -> None:
        """Raises StorageError."""
        gone = [KeySeal(key).key_print for key in self.keys if key not in keys]
        new = [KeySeal(key).key_print for key in keys]
        dropped = [each for each in dict.fromkeys([*self.dropped, *gone]) if each not in new]
        lines = [key.hex() for key in keys] + [f"dropped {each.hex()}" for each in dropped]
        beside = self.path.with_name(f"{KEYRING_FILE}.new")
        try:
            beside.unlink(missing_ok=True)
            with open(os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
                file.write("".join([f"{line}\n" for line in lines]))
                file.flush()
                os.fsync(file.fileno())
            beside.replace(self.path)
            sync_directory(self.path.parent)
        except OSError as error:
            raise disk_failure(self.path, error) from error
        self.keys, self.dropped = [*keys], dropped


def open_keyring(data_dir: Path, given: bytes, say: Callable[[str], None]) -> Keyring:
    """The keys of a server that was started with the cluster key `given`. Raises StorageError."""
    kept = _Kept(data_dir / KEYRING_FILE, [], [])
    try:
        text = kept.path.read_text("ascii", "replace")
    except FileNotFoundError:
        kept.keys = [given]
        return Keyring(kept.keys, kept.keep)
    except OSError as error:
        raise disk_failure(kept.path, error) from error
    for line in text.split("\n")[:-1]:
        match = _LINE.fullmatch(line)
        if match is None or (match[1] is None) is (len(match[2]) == 8):
            kept.keys = []
            break
        (kept.keys if match[1] is None else kept.dropped).append(bytes.fromhex(match[2]))
    if not kept.keys or not text.endswith("\n"):
        raise StorageError(
            f"{kept.path} is damaged: delete it, and start this server with the present cluster key"
        )
    own = KeySeal(given).key_print
    if own in kept.dropped:
        present = KeySeal(kept.keys[0]).key_print
        say(
            f"the cluster key {own.hex()} that this server was started with was dropped: it goes "
            f"on with {present.hex()}. Give it that one; or delete {kept.path} on every server, to "
            "go back"
        )
    elif given not in kept.keys:
        # Not written down: the right one may come with the next start.
        say(f"the cluster key is another one than before: {own.hex()}")
        kept.keys = [given]
    if len(kept.keys) > 1:
        having = ", ".join([KeySeal(key).key_print.hex() for key in kept.keys])
        say(
            f"a change of the cluster key is not finished: it opens with {having}, and seals with "
            f"the first. Finish it with `distinv key`; or stop all servers, and delete {kept.path} "
            "on each"
        )
    return Keyring(kept.keys, kept.keep)
