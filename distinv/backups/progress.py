"""A record of a server's latest command, which exposes a rollback of its data directory.

The record is in the folder of the backups, so an older copy of the data does not bring an older
record with it.

Invariant: a server reads only the record that it has written itself, under the same server id, on
the same host and from the same path. A copy that runs elsewhere for a trial has the same ids, and
may use the same folder, but it cannot close the original. Neither can a client: its history mark
may come from such a copy, and any client can invent one.
"""

import hashlib
import os
import socket
from pathlib import Path

from distinv._util.disk.paths import real_path
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json
from distinv.wire.mark import Mark, decode_mark_untrusted


class ProgressRecord:
    def __init__(self, folder: Path, data_dir: Path, node_id: int) -> None:
        place = os.fsencode(f"{socket.gethostname()}:{real_path(data_dir)}")
        place_id = hashlib.blake2b(place, digest_size=8).hexdigest()
        self.path = folder / f".distinv-progress-{node_id:016x}-{place_id}"

    def read(self) -> Mark | None:
        """Return the recorded mark, or None if the record is missing, unreadable or damaged."""
        return decode_mark_untrusted(read_checked_json(self.path, bytes) or b"")

    def update(self, mark: Mark) -> None:
        """Record the mark, unless that would change nothing of note. Raises StorageError."""
        recorded = self.read()
        # The log also grows without commands, which is no reason to wake a sleeping disk.
        if recorded is None or (recorded.seq, recorded.checksum) != (mark.seq, mark.checksum):
            save_checked_json(self.path, mark.encode())
