"""Decodes recorded datagrams into messages, using the same code as the servers.

A long message spans several datagrams. The diagram shows the message on the datagram that carries
its last byte, and on every retransmission of that datagram.
"""

from collections.abc import Sequence

from attrs import define, field

from distinv.errors import BadDatagram
from distinv.multicast.frames import LAST, MARK, PLAIN, parse_frame_untrusted
from distinv.wire.codec import decode_untrusted
from distinv.wire.frame import (
    HEADER_BYTES,
    Chunk,
    Data,
    Unordered,
    parse_chunks_untrusted,
    parse_header_untrusted,
)
from distinv.wire.messages import Message, MulticastBody
from distinv.wire.seal import Seal
from distinv.wire.stream import StreamReader


@define
class _Stream:
    reader: StreamReader
    messages: list[list[Message]] = field(factory=list)
    """For each segment of the stream, the messages that end in that segment."""


class Decoder:
    """Decodes the datagrams of a run, which must be passed in sending order."""

    def __init__(self, seals: Sequence[Seal], message_bytes_max: int) -> None:
        """Create a decoder. `seals` must cover every cluster key that the run used."""
        self._keys = seals
        self._seals = {seal.fingerprint: seal for seal in seals}
        """The `Seal` for each key, by fingerprint. Seals for client credentials are added on first
        use.
        """
        self._message_bytes_max = message_bytes_max
        self._streams: dict[tuple[int, int], _Stream] = {}
        """Maps a sender's boot id and link epoch to the byte stream received on that link."""

    def messages_in(self, data: bytes) -> list[Message]:
        """Return the messages in a datagram. Link control datagrams contain none."""
        header = parse_header_untrusted(data)
        if header.flags:
            return []
        seal, starts = self._seals.get(header.fingerprint), HEADER_BYTES
        for key in self._keys if seal is None else ():
            opener = key.find_untrusted(header.fingerprint, header.sender, data[HEADER_BYTES:])
            if opener is not None:
                seal, starts = opener.seal, HEADER_BYTES + opener.body_offset
                self._seals[seal.fingerprint] = seal
        assert seal is not None, "the datagram is encrypted with an unknown key"
        body = seal.open_untrusted(header.sender_boot, header.counter, data[:starts], data[starts:])
        found: list[Message] = []
        for chunk in parse_chunks_untrusted(body):
            found += self._messages_of(chunk, header.sender_boot)
        return found

    def _messages_of(self, chunk: Chunk, boot: int) -> list[Message]:
        if isinstance(chunk, Unordered):
            return _decode([chunk.body])
        if not isinstance(chunk, Data):
            return []
        stream = self._streams.get((boot, chunk.epoch))
        if stream is None:
            stream = _Stream(StreamReader(self._message_bytes_max))
            self._streams[boot, chunk.epoch] = stream
        if chunk.seq == len(stream.messages):
            bodies: list[bytes] = []
            stream.reader.feed(chunk.payload, bodies)
            stream.messages.append(_decode(bodies))
        return stream.messages[chunk.seq] if chunk.seq < len(stream.messages) else []


def _decode(bodies: list[bytes]) -> list[Message]:
    found = []
    for body in bodies:
        message = decode_untrusted(body)
        if isinstance(message, MulticastBody):
            found += _multicast(message.body)
        else:
            found.append(message)
    return found


def _multicast(body: bytes) -> list[Message]:
    """Unwrap the message in a multicast frame. Control frames and fragments contain none."""
    if body[:1] == MARK:
        frame = parse_frame_untrusted(body)
        if frame is None or frame.kind not in (LAST, PLAIN):
            return []
        body = frame.content
    try:
        return [decode_untrusted(body)]
    except BadDatagram:  # This is the last fragment of a long message.
        return []
