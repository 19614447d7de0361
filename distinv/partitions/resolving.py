"""Look up the outcome of a command, whichever partitions it was sent to."""

import re

from attrs import evolve
from msgspec.structs import replace

from distinv.api.values import RejectionError, receipt_of
from distinv.errors import InvalidRequest, OutcomeUnknown
from distinv.inventory.protocol.commands import parse_session_key
from distinv.model import Receipt
from distinv.partitions.finishing import attempt_of, attempt_sold_by, finish
from distinv.partitions.layout import LayoutVerifier
from distinv.partitions.requests import PartitionRequests
from distinv.partitions.results import merged
from distinv.partitions.routing import RESERVED, global_id, with_global_ids
from distinv.partitions.updates import incomplete, share_key

_SESSION_KEY = re.compile(rf"{RESERVED}(?P<partition>[0-9]+):(?P<key>.+)")


def session_key_in(number: int, key: str | None) -> str:
    """Prefix a session key with the partition number, because different partitions can use the same
    session id.
    """
    return f"{RESERVED}{number}:{key}"


async def resolve(
    requests: PartitionRequests, layout: LayoutVerifier, key: str
) -> Receipt | RejectionError | None:
    """Implement `AsyncInventory.resolve`.

    If the key belongs to an order, also finish that order.
    """
    try:
        if prefixed := _SESSION_KEY.fullmatch(key):
            number = int(prefixed["partition"])
            if number in requests.numbers:
                await layout.check(requests, [number])
                return await _resolve_session_key(requests, number, prefixed["key"])
        # An order without an idempotency key is known by the reference of its attempt.
        if attempt := attempt_of(key, 0, len(requests.numbers)):
            await layout.check(requests, attempt.numbers)
            sold = await finish(requests, attempt)
            return None if sold is None else receipt_of(replace(sold, replayed=False), key)
        if key.startswith(RESERVED) or parse_session_key(key) is not None:
            raise InvalidRequest(
                f"the key {key!r} does not belong to any of these partitions; resolve it with "
                "the cluster that issued it"
            )
        await layout.check(requests, requests.numbers)
        return await _resolve_explicit_key(requests, key)
    except OutcomeUnknown as error:
        error.idempotency_key = key  # Report the caller's key, not the key of an internal step.
        raise


async def _resolve_session_key(
    requests: PartitionRequests, number: int, key: str
) -> Receipt | RejectionError | None:
    """Resolve a session key in its partition, and give the receipt global ids."""
    found = await requests.clients[number - 1].resolve(key, requests.time_left_s())
    if not isinstance(found, Receipt):
        return found
    reservations = tuple(evolve(row, id=global_id(number, row.id)) for row in found.reservations)
    return evolve(found, idempotency_key=session_key_in(number, key), reservations=reservations)


async def _resolve_explicit_key(requests: PartitionRequests, key: str) -> Receipt | None:
    """Resolve a caller's own key, which may belong to an order or to any other command.

    Raises OutcomeUnknown if only some partitions have applied the command.
    """
    uses = await requests.uses_of(key, requests.numbers)
    for use in uses.values():
        if attempt := attempt_sold_by(use, len(requests.numbers)):
            sold = await finish(requests, attempt)
            return None if sold is None else receipt_of(sold, key)
    shares = await requests.uses_of(share_key(key), requests.numbers)
    if not uses:
        if shares:
            raise incomplete(key, shares)
        return None
    outcomes = [
        replace(use, reservations=with_global_ids(number, use.reservations))
        for number, use in (shares | uses).items()
    ]
    if len(outcomes) == 1:
        return receipt_of(outcomes[0], key)  # The receipt of a single partition keeps its seq.
    return receipt_of(merged(outcomes), key)
