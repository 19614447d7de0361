"""The `server-addresses` file, which keeps a server's `AddressHints`: a checksum, and then JSON."""

from __future__ import annotations

import zlib
from pathlib import Path

import msgspec

from distinv.entry import NodeId
from distinv.runtime.small_files import save_text
from distinv.transport.api import Address

ADDRESSES_FILE = "server-addresses"


class SavedAddresses(msgspec.Struct, frozen=True):
    discovery: int
    """Checksum of the options that tell the server where to find the others."""
    servers: dict[NodeId, Address]


def checksum(text: str) -> int:
    return zlib.crc32(text.encode("utf-8", "replace"))


def save_addresses(data_dir: Path, addresses: SavedAddresses) -> None:
    """Replace the file atomically and durably. Raises StorageError."""
    body = msgspec.json.encode(addresses).decode() + "\n"
    save_text(data_dir / ADDRESSES_FILE, f"{checksum(body):08x}\n{body}")


def read_addresses(data_dir: Path) -> SavedAddresses | None:
    """Return the saved addresses, or None if the file is missing, unreadable or damaged."""
    try:
        text = (data_dir / ADDRESSES_FILE).read_text("utf-8", "replace")
        expected, _, body = text.partition("\n")
        if expected != f"{checksum(body):08x}":
            return None
        return msgspec.json.decode(body, type=SavedAddresses)
    except (OSError, msgspec.DecodeError):
        return None
