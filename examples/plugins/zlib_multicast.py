"""A multicast for slow networks, which compresses each message once and sends it to every peer.

    Cluster("sandbox", data_dir="sandbox-1", multicast="zlib", plugins=[zlib_multicast])

A multicast must deliver each sender's messages in order and without gaps. `Unicast` uses reliable
links, which guarantee that, so this plugin needs no sequence numbers and no timer.
"""

import zlib
from collections.abc import Sequence

from distinv import hookimpl
from distinv.entry import NodeId
from distinv.multicast.api import (
    Deliver,
    MulticastAction,
    MulticastContext,
    MulticastFactory,
    Unicast,
)


class Compressed:
    uses_group = False  # The server need not join an IP multicast group.

    def __init__(self, context: MulticastContext) -> None:
        self.bytes_max = context.limits.message_bytes

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> list[MulticastAction]:
        packed = zlib.compress(body, level=1)
        return [Unicast(peer, packed) for peer in peers]

    def on_message(self, source: NodeId, body: bytes, now: int) -> list[MulticastAction]:
        # The body is untrusted, so limit the unpacked size and ignore anything malformed.
        unpacker = zlib.decompressobj()
        try:
            message = unpacker.decompress(body, self.bytes_max)
        except zlib.error:
            return []
        return [Deliver(source, message)] if unpacker.eof else []

    def on_peer_lost(self, peer: NodeId, now: int) -> list[MulticastAction]:
        return []

    def deadline(self) -> int | None:
        return None

    def on_deadline(self, now: int) -> list[MulticastAction]:
        return []


@hookimpl
def distinv_multicasts() -> dict[str, MulticastFactory]:
    return {"zlib": Compressed}
