"""The `server-addresses` file, which keeps a server's `AddressHints`: a checksum, and then JSON."""

from pathlib import Path

import msgspec

from distinv.entry import NodeId
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json
from distinv.transport.api import Address

ADDRESSES_FILE = "server-addresses"


class SavedAddresses(msgspec.Struct, frozen=True):
    discovery: int
    """Checksum of the options that tell the server where to find the others."""
    servers: dict[NodeId, Address]


def save_addresses(data_dir: Path, addresses: SavedAddresses) -> None:
    """Replace the file atomically and durably. Raises StorageError."""
    save_checked_json(data_dir / ADDRESSES_FILE, addresses)


def read_addresses(data_dir: Path) -> SavedAddresses | None:
    """Return the saved addresses, or None if the file is missing, unreadable or damaged."""
    return read_checked_json(data_dir / ADDRESSES_FILE, SavedAddresses)
