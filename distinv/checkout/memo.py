"""The memo that an order keeps with its open reservations."""

import zlib

import msgspec

from distinv.errors import TooManyLines
from distinv.inventory.protocol.commands import MEMO_BYTES
from distinv.model import Reservation


class Dispute(msgspec.Struct, frozen=True, array_like=True):
    """Shipments that somebody has undone, and that the shop has not taken back yet."""

    skus: tuple[str, ...]
    until_us: int
    """A shipment up to this time may be one of those that were undone."""
    was_reserved: bool = False
    """Whether the shop has called `reserve` since. Unlike a report, that call may be late."""


class Memo(msgspec.Struct, frozen=True, array_like=True):
    """The facts about an order that archiving would remove. This format is stored, so only append.

    The shipped units are `carried`, plus those of the reservations that the memo does not cover,
    minus the corrections after `reversals_to`.
    """

    number: int = 0
    """Each memo of an order has a higher number than the last."""
    carried: tuple[tuple[str, int, str | None], ...] = ()
    """The SKU, the signed quantity and the location of each line."""
    last_id: int = 0
    open_ids: tuple[int, ...] = ()
    reversals_to: int = 0
    dispute: Dispute | None = None

    @classmethod
    def decode(cls, data: bytes) -> Memo:
        return msgspec.msgpack.decode(zlib.decompress(data), type=cls)

    def encode(self) -> bytes:
        data = zlib.compress(msgspec.msgpack.encode(self))
        if len(data) > MEMO_BYTES:
            raise TooManyLines(
                f"The order has shipped {len(self.carried)} lines, which are too many to continue "
                "it. Use a new order number for its other goods."
            )
        return data

    def covers(self, reservation: Reservation) -> bool:
        return reservation.id <= self.last_id and reservation.id not in self.open_ids
