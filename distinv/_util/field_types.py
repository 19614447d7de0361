"""Types for message fields, each with the range that the decoder accepts.

Unlike `config.Limits`, these ranges are part of the protocol and cannot be configured. The decoder
enforces them, so the core can hash, store and count received values without further checks. A test
ensures that every message field has such a type.
"""

from typing import Annotated, TypeAlias

from msgspec import Meta

NUMBER_MAX = 2**63 - 1
TEXT_CHARS_MAX = 4_096
"""Maximum length of a text field. It is large enough for error details, which are the longest texts
in any message.
"""
ITEMS_MAX = 65_536
"""Maximum length of a list field. The limit is high enough for any valid message."""
HASH_BYTES = 16

Number: TypeAlias = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
Text: TypeAlias = Annotated[str, Meta(max_length=TEXT_CHARS_MAX)]
Hash: TypeAlias = Annotated[bytes, Meta(min_length=HASH_BYTES, max_length=HASH_BYTES)]
Numbers: TypeAlias = Annotated[tuple[Number, ...], Meta(max_length=ITEMS_MAX)]
Host: TypeAlias = Annotated[str, Meta(min_length=1, max_length=255)]
Port: TypeAlias = Annotated[int, Meta(ge=1, le=65_535)]
AddressField: TypeAlias = tuple[Host, Port]
"""A network address: a range-checked `distinv.transport.api.Address`."""
