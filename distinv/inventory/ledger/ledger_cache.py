"""The cache in which history queries keep work that their next page would otherwise repeat."""

from collections import OrderedDict

_ENTRY_BYTES = 500
"""Memory that an entry takes apart from its contents."""


class SizedCache[K, V]:
    """A cache of bounded memory, which evicts the least recently used values."""

    def __init__(self, size_bytes: int) -> None:
        self._room_bytes = size_bytes
        self._entries: OrderedDict[K, tuple[V, int]] = OrderedDict()

    def get(self, key: K) -> V | None:
        if key not in self._entries:
            return None
        self._entries.move_to_end(key)
        value, _ = self._entries[key]
        return value

    def put(self, key: K, value: V, size_bytes: int) -> None:
        self.pop(key)
        self._entries[key] = value, size_bytes
        self._room_bytes -= size_bytes + _ENTRY_BYTES
        while self._room_bytes < 0:
            self.pop(next(iter(self._entries)))

    def pop(self, key: K) -> V | None:
        if key not in self._entries:
            return None
        value, size_bytes = self._entries.pop(key)
        self._room_bytes += size_bytes + _ENTRY_BYTES
        return value
