"""Apply a command that spans several partitions and is not an order.

Such a command is applied once in each partition, but not atomically, because commands such as
`receive` and `put_location` cannot be prepared with a reservation. To make a partial failure
unlikely, all partitions are checked first. If the command still fails partway, the error says so,
and the caller can complete the command by resending it with the same key.

Every partition except the last receives its part of the command with a derived key (`share_key`).
Once they have all accepted, the last partition receives its part with the caller's key. The
caller's key is therefore recorded if and only if the whole command was applied.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from secrets import token_hex

from distinv.errors import DistinvError, IdempotencyKeyReused, InvalidRequest, OutcomeUnknown
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol.declarations import Across
from distinv.inventory.protocol.outcomes import Accepted
from distinv.partitions.precheck import precheck
from distinv.partitions.requests import Requests, raise_first, try_each
from distinv.partitions.results import combine_errors, key_reused, merged
from distinv.partitions.routing import RESERVED, RESERVING, Parts


def check_can_be_split(operations: Sequence[c.Operation]) -> None:
    """Raise InvalidRequest if the command must be atomic and so cannot be split."""
    if any(each.kind in RESERVING for each in operations):
        raise InvalidRequest(
            "a reservation cannot span several partitions; reserve or backorder each SKU, or each "
            "group from .split(lines), separately"
        )
    if any(isinstance(each, c.ShipFrom) for each in operations):
        raise InvalidRequest(
            "`locations` and `keep` cannot be used for an order that spans several partitions; "
            "name the location of each line instead, or reserve each group from .split(lines) "
            "with these options and then fulfill the reservations"
        )
    if c.kind_of(operations) == "execute" or not all(map(_is_splittable, operations)):
        raise InvalidRequest(
            "these operations span several partitions and cannot be applied atomically; send "
            "them one at a time, or use .partition(sku).execute(ops) for each partition"
        )


def _is_splittable(operation: c.Operation) -> bool:
    conditions = [name for name in operation.__struct_fields__ if name.startswith("if_")]
    is_conditional = any(getattr(operation, name) is not None for name in conditions)
    return operation.across is Across.IN_PARTS and not is_conditional


def share_key(key: str) -> str:
    return f"{RESERVED}share:{blake2b(key.encode(), digest_size=16).hexdigest()}"


async def update(requests: Requests, parts: Parts, given: str | None) -> tuple[Accepted, str]:
    """Apply the command, and return its outcome and its idempotency key.

    The key is `given`, or a generated key if `given` is None.
    """
    key, numbers = given or token_hex(16), sorted(parts)
    last = numbers[-1]

    async def send(number: int) -> Accepted:
        own_key = key if number == last else share_key(key)
        try:
            return await requests.send(number, *parts[number].values(), key=own_key)
        except IdempotencyKeyReused as error:
            raise key_reused(key, number, error.original_seq) from None
        except DistinvError as error:
            error.operation = list(parts[number])[error.operation]
            raise

    before = await _applied_before(requests, numbers, key) if given else []
    if not before:
        _, errors = await try_each(numbers, lambda n: precheck(requests, n, parts[n]))
        # A call with the same key may have taken the stock meanwhile.
        before = await _applied_before(requests, numbers, key) if errors and given else []
        if errors and not before:
            raise combine_errors(errors.values())
    done: dict[int, Accepted] = {}
    # Resend the shares that were already applied first, to detect a reused key.
    for step in (before, numbers[:-1], [last]):
        accepted, errors = await try_each([each for each in step if each not in done], send)
        done |= accepted
        if not errors:
            continue
        error = combine_errors(errors.values())
        if step is before and isinstance(error, IdempotencyKeyReused):
            raise error
        if done or before or any(isinstance(each, OutcomeUnknown) for each in errors.values()):
            cause = "no response" if isinstance(error, OutcomeUnknown) else error
            raise incomplete(key, {*before, *done}, f" Cause: {cause}") from error
        raise error
    return merged(done.values()), key


async def _applied_before(requests: Requests, numbers: list[int], key: str) -> list[int]:
    """Return the partitions in which an earlier call with this key was applied.

    Raises IdempotencyKeyReused if that call involved different partitions.
    """
    *others, last = numbers
    whole: dict[int, Accepted] = {}
    shares: dict[int, Accepted] = {}

    async def fetch_uses(number: int) -> None:
        whole.update(await requests.uses_of(key, [number]))
        shares.update(await requests.uses_of(share_key(key), [number]))

    _, errors = await try_each(numbers, fetch_uses)
    if whole and not errors:  # A concurrent call may have finished between the queries.
        _, errors = await try_each([each for each in others if each not in shares], fetch_uses)
    if errors and (whole or shares):  # Unavailable would imply that nothing was applied.
        error = combine_errors(errors.values())
        raise incomplete(key, whole | shares, f" Cause: {error}") from error
    raise_first(errors)
    if last in shares or (whole and (sorted(shares), list(whole)) != (others, [last])):
        number, use = next(iter((whole or shares).items()))
        raise key_reused(key, number, use.seq)
    return sorted(shares | whole)


def incomplete(key: str, applied: Iterable[int], cause: str = "") -> OutcomeUnknown:
    listed = ", ".join(map(str, sorted(applied))) or "none"
    return OutcomeUnknown(
        "the command may have been applied in only some of its partitions (confirmed: "
        f"{listed}). Send it again with the idempotency key {key!r} to complete it.{cause}",
        idempotency_key=key,
    )
