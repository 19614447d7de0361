"""MessagePack encoding and decoding of messages.

The field types in `distinv._util.field_types` define the valid range of each field.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from distinv.errors import BadDatagram
from distinv.wire.messages import Message

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)

encode: Callable[[Message], bytes] = _encoder.encode


def decode_untrusted(body: bytes) -> Message:
    """Decode a message and check the range of every field. Raises BadDatagram."""
    try:
        return _decoder.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        raise BadDatagram("message") from None
