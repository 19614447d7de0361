"""Framing of messages in a byte stream. Each message is prefixed with its length (u32, big-endian).

A link cuts this stream into segments. Small messages can thus share a segment and a large one can
span many, transparently to other layers.
"""

from struct import Struct

from distinv.errors import BadDatagram

_LENGTH = Struct(">I")


class StreamWriter:
    """A buffer of outgoing messages waiting to be cut into segments."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._waiting = bytearray()
        self.waiting_bytes = 0
        """Number of buffered bytes, including the length prefixes."""

    def push(self, body: bytes) -> bool:
        """Append a message, or return False if the buffer is full."""
        length = len(body)
        waiting_bytes = self.waiting_bytes + _LENGTH.size + length
        if waiting_bytes > self._bytes_max:
            return False
        self._waiting += _LENGTH.pack(length)
        self._waiting += body
        self.waiting_bytes = waiting_bytes
        return True

    def cut(self, size: int) -> bytes:
        """Remove and return up to `size` bytes from the front."""
        waiting = self._waiting
        if len(waiting) <= size:
            taken = bytes(waiting)
            waiting.clear()
            self.waiting_bytes = 0
            return taken
        taken = bytes(waiting[:size])
        del waiting[:size]  # Cheap: a bytearray only advances its start offset.
        self.waiting_bytes = len(waiting)
        return taken


class StreamReader:
    """Reassembles messages from in-order segments. Buffers at most one message plus one segment."""

    def __init__(self, message_bytes_max: int) -> None:
        self.broken = False
        """Whether the sender announced an oversized message, which makes the stream unreadable."""
        self._message_bytes_max = message_bytes_max
        self.partial = bytearray()
        """The beginning of an incomplete message."""
        self._needed = 0
        """Length that `partial` must reach before parsing is tried again."""

    def feed(self, segment: bytes, bodies: list[bytes]) -> None:
        """Add a segment to the stream, and append any completed messages to `bodies`."""
        if self.broken:
            return
        if self.partial:
            self.partial += segment
            if len(self.partial) < self._needed:
                return
            segment = bytes(self.partial)
            self.partial.clear()
        try:
            position = self._split_untrusted(segment, bodies)
        except BadDatagram:
            self.broken = True
            return
        if position < len(segment):
            self.partial += segment[position:]

    def _split_untrusted(self, data: bytes, bodies: list[bytes]) -> int:
        """Append the complete messages to `bodies`; return the offset of the remainder."""
        position, end = 0, len(data)
        head, length_at = _LENGTH.size, _LENGTH.unpack_from
        self._needed = head
        while end - position >= head:
            (length,) = length_at(data, position)
            if length > self._message_bytes_max:
                raise BadDatagram("message length")
            start = position + head
            if start + length > end:
                self._needed = head + length
                break
            position = start + length
            bodies.append(data[start:position])
        return position
