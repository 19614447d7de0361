"""Types for the fields of messages, each with the range that the decoder accepts.

These ranges are part of the protocol and cannot be configured, unlike `config.Limits`. The decoder
checks them, so the core may hash, store and count received values without further checks. A test
makes sure that every field of a message has such a type.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

from msgspec import Meta

NUMBER_MAX = 2**63 - 1
TEXT_CHARS_MAX = 4_096
"""The longest text in a message is the detail of an error."""
ITEMS_MAX = 65_536
"""More than the smallest entries that fit the largest message that carries any."""
HASH_BYTES = 16

Number: TypeAlias = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
Text: TypeAlias = Annotated[str, Meta(max_length=TEXT_CHARS_MAX)]
Hash: TypeAlias = Annotated[bytes, Meta(min_length=HASH_BYTES, max_length=HASH_BYTES)]
Numbers: TypeAlias = Annotated[tuple[Number, ...], Meta(max_length=ITEMS_MAX)]
Host: TypeAlias = Annotated[str, Meta(min_length=1, max_length=255)]
Port: TypeAlias = Annotated[int, Meta(ge=1, le=65_535)]
Place: TypeAlias = tuple[Host, Port]
"""An address, as `distinv.transport.api.Address`."""
