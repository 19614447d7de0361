"""Encoding of consecutive requests or replies as bundles.

Encoding, framing, decoding and routing cost about the same for a bundle as for one message.
"""

from __future__ import annotations

from typing import Any

from distinv.config import Limits
from distinv.wire.codec import encode
from distinv.wire.messages import BUNDLE_BYTES, Replies, Requests
from distinv.wire.versions import Since


def encode_bundled(
    kind: type[Requests | Replies], messages: tuple[Any, ...], protocol: int, limits: Limits
) -> list[bytes]:
    """Encode messages in order, bundled as `kind` if the receiver's `protocol` supports that."""
    if len(messages) < 2 or protocol < Since.BUNDLES:
        return [*map(encode, messages)]
    body = encode(kind(messages))
    if len(body) <= min(BUNDLE_BYTES, limits.message_bytes):
        return [body]
    half = len(messages) // 2
    first = encode_bundled(kind, messages[:half], protocol, limits)
    return first + encode_bundled(kind, messages[half:], protocol, limits)
