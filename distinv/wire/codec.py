"""Messages to bytes and back (MessagePack). The types of the fields say how far each may go:
`distinv._util.field_types`."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from distinv.errors import BadDatagram
from distinv.wire.messages import Message

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)

encode: Callable[[Message], bytes] = _encoder.encode


def decode_untrusted(body: bytes) -> Message:
    """The message in `body`, every field within its bounds. Raises BadDatagram."""
    try:
        return _decoder.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        raise BadDatagram("message") from None
