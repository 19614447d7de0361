"""The `hold` context managers. The methods of that name are generated from `hold`."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Unpack

from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import CommandOptions
from distinv.api.values import closed_error
from distinv.errors import DistinvError, ReservationClosed
from distinv.model import MAIN, Lines, Reservation

if TYPE_CHECKING:  # These modules import this one.
    from distinv.methods.async_methods import AsyncMethods
    from distinv.methods.blocking_methods import BlockingInventory

_LOGGER = logging.getLogger("distinv.client")


@asynccontextmanager
async def hold(
    inventory: AsyncMethods,
    lines: Lines,
    *,
    ttl: float | timedelta = 900.0,
    location: str = MAIN,
    locations: Sequence[str] | None = None,
    split: bool = True,
    keep: int = 0,
    commit: bool = False,
    **options: Unpack[CommandOptions],
) -> AsyncIterator[Reservation]:
    """Reserve units for a `with` block, and release them if the block raises an exception.

    Use this for carts only, and see "Checkout" in the manual for payments. After the block, the
    reservation stays held until you commit it or it expires. On an asynchronous client, use
    `async with`.

    A failing block releases the reservation only if it is still held. A committed one may be paid
    for, so it stays, whoever has committed it. Its id is then logged to `distinv.client`. Release
    that reservation unless the order is paid.

    Blocks with the same idempotency key share one reservation.

    Args:
        lines: Quantities to reserve, as for `reserve`.
        ttl: Seconds until the reservation expires.
        location: Location for lines that do not specify one.
        locations: Locations to choose from instead of `location`, as for `reserve`.
        split: Whether the order may be taken from several of the `locations`.
        keep: Number of available units to leave at each level.
        commit: Whether the block commits the reservation at once, as for `reserve`.
        **options: See `CommandOptions`.

    Yields:
        The reservation.

    Raises:
        InsufficientStock: Too few units are available. See `reserve` for its other errors.
        ReservationClosed: The idempotency key was already used for a reservation that has since
            ended.
    """
    reservation = await inventory.reserve(
        lines,
        ttl=ttl,
        location=location,
        locations=locations,
        split=split,
        keep=keep,
        commit=commit,
        **options,
    )
    _check_open(reservation)
    try:
        yield reservation
    except BaseException:
        release = partial(_release_if_held, inventory.release, reservation)
        await backend_of(inventory).release_on_error(release)
        raise


@contextmanager
def blocking_hold(
    inventory: BlockingInventory, lines: Lines, **arguments: Any
) -> Iterator[Reservation]:
    """Blocking version of `hold`.

    It cannot use that async generator, because an event loop that is shutting down could close the
    generator while it is still in use.
    """

    async def release(reservation: Reservation, **options: Any) -> None:
        inventory.release(reservation, **options)

    reservation = inventory.reserve(lines, **arguments)
    _check_open(reservation)
    try:
        yield reservation
    except BaseException:
        undo = partial(_release_if_held, release, reservation)
        run_now(backend_of(inventory).release_on_error(undo))
        raise


def _check_open(reservation: Reservation) -> None:
    """Raise ReservationClosed if the key has replayed a reservation that is fulfilled."""
    if reservation.state not in ("held", "committed"):
        raise closed_error(reservation)


async def _release_if_held(
    release: Callable[..., Awaitable[object]], reservation: Reservation
) -> None:
    try:
        await release(reservation, if_held=True)
    except DistinvError as error:
        has_ended = isinstance(error, ReservationClosed) and error.state != "committed"
        if not has_ended:
            # This is logged, because a filter could make a warning replace the block's exception.
            _LOGGER.warning(
                "a hold block failed, and reservation %d was not released. If it is committed, "
                "release it unless the order is paid: %s",
                reservation.id,
                error,
            )
