"""A command over several partitions that is not an order: once in each, but not atomic.

Nothing can be reserved for a `receive` or a `put_location`. So all partitions are checked first,
and a command that still ends half-way says so, and is completed by sending it again with its key.

The last partition gets the caller's key, after all others have accepted their share under
`share_key`. So the caller's key is known if and only if the whole command is applied.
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
from distinv.partitions.results import key_reused, merged, one_error
from distinv.partitions.routing import RESERVED, Parts


def check_can_be_split(operations: Sequence[c.Operation]) -> None:
    """Raises InvalidRequest for a command whose purpose is to be atomic."""
    if any(isinstance(each, c.Reserve) for each in operations):
        raise InvalidRequest(
            "A reservation belongs to one partition, and these skus are in several: make one for "
            "each sku, or for each group of .split(lines)."
        )
    if c.kind_of(operations) == "execute" or not all(map(_may_go_in_parts, operations)):
        raise InvalidRequest(
            "These operations concern several partitions, and cannot be all or nothing: send "
            "them one by one, or use .partition(sku).execute(ops) for those of one partition."
        )


def _may_go_in_parts(operation: c.Operation) -> bool:
    conditions = [name for name in operation.__struct_fields__ if name.startswith("if_")]
    is_conditional = any(getattr(operation, name) is not None for name in conditions)
    return operation.across is Across.IN_PARTS and not is_conditional


def share_key(key: str) -> str:
    return f"{RESERVED}share:{blake2b(key.encode(), digest_size=16).hexdigest()}"


async def update(requests: Requests, parts: Parts, given: str | None) -> tuple[Accepted, str]:
    """The outcome, and the key: the `given` one, or a new one."""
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
            raise one_error(errors.values())
    done: dict[int, Accepted] = {}
    for step in (before, numbers[:-1], [last]):  # replays first: they refuse other lines
        accepted, errors = await try_each([each for each in step if each not in done], send)
        done |= accepted
        if not errors:
            continue
        error = one_error(errors.values())
        if step is before and isinstance(error, IdempotencyKeyReused):
            raise error
        if done or before or any(isinstance(each, OutcomeUnknown) for each in errors.values()):
            why = "no answer." if isinstance(error, OutcomeUnknown) else error
            raise incomplete(key, {*before, *done}, f" The cause: {why}") from error
        raise error
    return merged(done.values()), key


async def _applied_before(requests: Requests, numbers: list[int], key: str) -> list[int]:
    """Where an earlier call has got to. Raises IdempotencyKeyReused if it had other partitions."""
    *others, last = numbers
    whole: dict[int, Accepted] = {}
    shares: dict[int, Accepted] = {}

    async def look(number: int) -> None:
        whole.update(await requests.uses_of(key, [number]))
        shares.update(await requests.uses_of(share_key(key), [number]))

    _, errors = await try_each(numbers, look)
    if whole and not errors:  # a call with the same key may have run between the answers
        _, errors = await try_each([each for each in others if each not in shares], look)
    if errors and (whole or shares):  # Unavailable would say that nothing is applied
        error = one_error(errors.values())
        raise incomplete(key, whole | shares, f" The cause: {error}") from error
    raise_first(errors)
    if last in shares or (whole and (sorted(shares), list(whole)) != (others, [last])):
        number, use = next(iter((whole or shares).items()))
        raise key_reused(key, number, use.seq)
    return sorted(shares | whole)


def incomplete(key: str, applied: Iterable[int], cause: str = "") -> OutcomeUnknown:
    listed = ", ".join(map(str, sorted(applied))) or "none"
    return OutcomeUnknown(
        f"The command may be applied in only some of its partitions (confirmed: {listed}). Send it "
        f"again with the idempotency key {key!r} to complete it.{cause}",
        idempotency_key=key,
    )
