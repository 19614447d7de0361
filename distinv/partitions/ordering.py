"""The steps that a client takes to sell a multi-partition order. See `finishing` for the invariant.

    primary        reserve ─┐                   ┌─ fulfill ─┐
    secondaries             └─ reserve, commit ─┘ (decides) └─ fulfill

If the order has an idempotency key, the key of each step is derived from the order's key. A retry
then continues the open attempt, and does not reserve the same stock again. Without an idempotency
key, each step uses a session key like any other command. Session keys do not count toward the limit
on idempotency keys.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import blake2b
from secrets import token_hex

import anyio
from msgspec.structs import replace

from distinv._util.messages import FINISH_ADVICE, Message
from distinv.api.calls import Call
from distinv.api.values import last_reservation
from distinv.client.stopping import stop_cause_of, with_stop_cause
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    OutcomeUnknown,
    ReservationClosed,
    TimedOut,
    Unavailable,
)
from distinv.inventory.protocol.commands import (
    Command,
    Commit,
    Fulfill,
    Metadata,
    NeverLate,
    Reserve,
    Ship,
)
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.shared_keys import has_shared_key
from distinv.model import Reservation
from distinv.partitions import finishing
from distinv.partitions.finishing import OrderAttempt
from distinv.partitions.precheck import precheck
from distinv.partitions.requests import PartitionRequests, gather, raise_first, try_each
from distinv.partitions.results import combine_errors, key_of_other_credential, key_reused
from distinv.partitions.routing import split

TTL_US = 30_000_000
"""Time after which an unfinished order attempt expires. It is three times the default timeout.

The value is part of the reserve command, so it must not change between a call and its retry.
"""
CLEAN_UP_S = 2.0
"""Time allowed for cleaning up after a failed or cancelled order. It is long enough to wait for a
leader election.
"""
ATTEMPTS = 3
"""Maximum number of attempts to sell an order in one call. An attempt is aborted if its reservation
expires or if `finish_orders` runs in the meantime.
"""
ABORTED = ("released", "expired")


class PartitionedOrder:
    """One multi-partition call of `ship` or `purchase`."""

    def __init__(self, requests: PartitionRequests, ships: Sequence[Ship], key: str | None) -> None:
        """Raise InvalidRequest if the operations cannot be combined into one order."""
        ship = _as_one(ships)
        self._requests = requests
        self._key = key
        self._parts = split([ship], len(requests.numbers))
        self._numbers = tuple(sorted(self._parts))
        if key is None:
            order_id = token_hex(16)
        else:
            content = payload_hash(Command((ship,))) + key.encode()
            order_id = blake2b(content, digest_size=16).hexdigest()
        self._reference = finishing.order_reference(order_id, self._numbers)
        self._about = replace(
            ship.about,
            reason=ship.about.reason or ship.reason,
            reference=ship.about.reference or self._reference,
        )

    async def sell(self) -> tuple[Accepted, str]:
        """Sell the order, and return its outcome and the key for `resolve`.

        Raises the same as `ship`.
        """
        try:
            for _ in range(ATTEMPTS):
                if (attempt := await self._sold_before()) is not None:
                    try:
                        sold = await finishing.finish(self._requests, attempt)
                    except DistinvError:
                        sold = await self._complete_late(attempt, replayed=True)
                else:
                    with _before_decision():
                        attempt = await self._open()
                    sold = await self._run(attempt)
                if sold is not None:
                    return sold, self._key or attempt.reference
        except anyio.get_cancelled_exc_class():
            with anyio.CancelScope(shield=True):
                await self._clean_up()
            raise
        raise Unavailable(f"the order was aborted {ATTEMPTS} times, and nothing was sold")

    async def _sold_before(self) -> OrderAttempt | None:
        """Return the attempt that already completed the sale with this idempotency key, or None.

        Raises IdempotencyKeyReused if the key was used for a different command in one of the
        order's partitions.
        """
        if self._key is None:
            return None
        uses, errors = await self._requests.try_uses_of(self._key, self._numbers)
        for number, use in uses.items():
            attempt = finishing.attempt_sold_by(use, len(self._requests.numbers))
            if attempt is None or attempt.order != self._reference:
                raise key_reused(self._key, number, use.seq)
            await self._check_credential(self._key, uses)
            return attempt
        raise_first(errors)
        return None

    async def _check_credential(self, key: str, uses: dict[int, Accepted]) -> None:
        """Raise IdempotencyKeyReused if another credential has sold the order.

        A sold order is not sent again, so the servers cannot check this.
        """
        # Any client may have completed the other partitions, so only the first shows the seller.
        first = self._numbers[0]
        claims = self._requests.clients[first - 1].claims
        if claims is None or first not in uses or has_shared_key(Command((), key)):
            return
        seq = uses[first].seq
        owner = await finishing.credential_of(self._requests, first, seq)
        if owner is not None and owner != claims.name:
            raise key_of_other_credential(key, seq, owner)

    async def _open(self) -> OrderAttempt:
        """Create the order's primary reservation. If an earlier call with the same key already
        created it, reuse it.
        """
        requests = self._requests
        first, *others = self._numbers
        try:
            primary = await self._reserve(first, self._reference, "after-0")
            if primary.replayed:  # An earlier call may have made further attempts since.
                primary = (await self._primaries(requests))[-1]
            if primary.state in ABORTED:
                # The aborted attempt may still hold stock.
                await finishing.finish(requests, self._attempt(primary))
                primary = await self._reserve(first, self._reference, f"after-{primary.id}")
        except InsufficientStock as short:
            # Report the shortages of the whole order, as a single cluster would.
            _, more = await try_each(
                others, lambda number: precheck(requests, number, self._parts[number])
            )
            raise combine_errors([short, *more.values()]) from None
        except OutcomeUnknown:
            await self._clean_up()
            raise
        return self._attempt(primary)

    async def _run(self, attempt: OrderAttempt) -> Accepted | None:
        """Try once to sell the order. Return None if the attempt was aborted and should be
        retried.
        """
        requests = self._requests
        first, *others = self._numbers
        try:
            with _before_decision():
                ids, errors = await try_each(others, partial(self._prepare, attempt))
                if errors:
                    raise combine_errors(errors.values())
            decision = await requests.send(
                first, Fulfill(attempt.primary, self._about), key=self._key
            )
        except DistinvError as error:
            return await self._recover(attempt, error)

        async def fulfill(number: int) -> Accepted:
            return await finishing.fulfill(
                requests, attempt, number, ids[number], self._about, self._key
            )

        try:
            if decision.replayed:
                return await finishing.apply_decision(requests, attempt, decision.seq)
            return finishing.sale(decision, await gather(others, fulfill))
        except DistinvError:
            return await self._complete_late(attempt, replayed=decision.replayed)

    async def _complete_late(self, attempt: OrderAttempt, *, replayed: bool) -> Accepted:
        """Try once more to complete a sold order, with a new deadline in case the first try timed
        out.
        """
        with self._after_sale(attempt):
            sold = await finishing.finish(self._requests.within(CLEAN_UP_S), attempt)
            if sold is None:
                raise finishing.lost_reservation(attempt, attempt.numbers[0])
        return replace(sold, replayed=replayed)

    async def _clean_up(self) -> None:
        """Look up the order's latest attempt, and try to finish it.

        The client may not know the attempt's id, because a response may have been lost.
        """
        requests = self._requests.within(CLEAN_UP_S)
        with suppress(DistinvError):
            primaries = await self._primaries(requests)
            if primaries:
                await finishing.finish(requests, self._attempt(primaries[-1]))

    async def _prepare(self, attempt: OrderAttempt, number: int) -> int:
        """Make and commit a secondary reservation, and return its id."""
        held = await self._reserve(number, attempt.reference, "reserve")
        key = self._step_key(attempt.reference, "commit")
        await self._requests.send(number, Commit(held.id), key=key)
        return held.id

    async def _recover(self, attempt: OrderAttempt, error: DistinvError) -> Accepted | None:
        """End an order attempt after one of its steps has failed. The order may turn out to be sold
        despite the failure.

        Return None if another caller ended the attempt, so that the order should start over.
        """
        requests = self._requests.within(CLEAN_UP_S)
        in_doubt = isinstance(error, OutcomeUnknown)
        was_overtaken = isinstance(error, ReservationClosed | IdempotencyKeyReused)
        try:
            sold_at = await finishing.decide(requests, attempt)
        except DistinvError:
            if in_doubt:
                unknown = self._unknown(attempt, "the order may or may not have been sold")
                raise with_stop_cause(unknown, error) from error
        else:
            if sold_at is not None:
                with self._after_sale(attempt):
                    sold = await finishing.apply_decision(requests, attempt, sold_at)
                assert sold is not None
                return replace(sold, replayed=not in_doubt)
            with suppress(DistinvError):  # Any remaining secondary reservations are released later.
                await finishing.apply_decision(requests, attempt, None)
            if self._key is not None and isinstance(error, InsufficientStock):
                # A concurrent call with the same key may have taken the units in a later attempt.
                latest = (await self._primaries(requests))[-1]
                was_overtaken = latest.id != attempt.primary and latest.state not in ABORTED
        if was_overtaken:
            return None
        with _before_decision():
            raise error

    async def _reserve(self, number: int, reference: str, step: str) -> Reservation:
        """Reserve the order's lines in one partition. A retry of the same `step` is replayed."""
        ship = self._parts[number][0]
        assert isinstance(ship, Ship)
        # A partition whose protocol lacks `late="apply"` must reject the order before it is sold.
        occurred = ship.about.occurred if isinstance(ship.about.occurred, NeverLate) else None
        about = Metadata(reference=reference, occurred=occurred)
        reserve = Reserve(ship.lines, ship.location, TTL_US, about)
        call = Call((reserve,), self._step_key(reference, step), last_reservation)
        return await self._requests.call(number, call)

    async def _primaries(self, requests: PartitionRequests) -> list[Reservation]:
        """Return the primary reservation of each attempt at this order, oldest first."""
        return await finishing.find(requests, self._numbers[0], reference=self._reference)

    def _attempt(self, primary: Reservation) -> OrderAttempt:
        return OrderAttempt(self._reference, self._numbers, primary.id)

    def _step_key(self, reference: str, step: str) -> str | None:
        return None if self._key is None else f"{reference}:{step}"

    @contextmanager
    def _after_sale(self, attempt: OrderAttempt) -> Iterator[None]:
        """Convert errors that occur after the sale to OutcomeUnknown.

        Any other type of error would wrongly tell the caller that nothing was sold.
        """
        try:
            yield
        except DistinvError as error:
            cause = stop_cause_of(error) or error.code
            text = f"the order is sold, but not every partition has confirmed it ({cause})"
            raise self._unknown(attempt, text) from error

    def _unknown(self, attempt: OrderAttempt, text: str) -> OutcomeUnknown:
        if self._key is None:
            advice: str = FINISH_ADVICE
        else:  # Given an explicit key, `resolve` finds only sold attempts.
            advice = "send it again with the same idempotency key to finish it"
        message = Message("{text}; {advice}", text=text, advice=advice)
        return OutcomeUnknown(message, idempotency_key=self._key or attempt.reference)


@contextmanager
def _before_decision() -> Iterator[None]:
    """Convert OutcomeUnknown to TimedOut.

    Use this only before the step that decides the sale. Until then, the order is certainly not
    sold.
    """
    try:
        yield
    except OutcomeUnknown as error:
        cause = stop_cause_of(error) or "a partition did not respond in time"
        raise TimedOut(f"{cause}, and nothing was sold") from error


def _as_one(ships: Sequence[Ship]) -> Ship:
    """Combine the `ship` operations of a command into one. Raises InvalidRequest if they differ."""
    if len(ships) == 1:
        return ships[0]
    if any(ship.about != ships[0].about for ship in ships):
        raise InvalidRequest(
            "all lines of a multi-partition order must have the same reason, reference, note, "
            "time and `late` option"
        )
    lines = [
        replace(line, location=line.location or ship.location)
        for ship in ships
        for line in ship.lines
    ]
    return replace(ships[0], lines=tuple(lines))
