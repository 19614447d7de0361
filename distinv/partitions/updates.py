"""Apply a command that spans several partitions and is not an order.

Such a command is applied once in each partition, but not atomically, because commands such as
`receive` and `put_location` cannot be prepared with a reservation. To make a partial failure
unlikely, all partitions are checked first. If the command still fails partway, the error says so,
and the caller can complete the command by resending it with the same key.

Every partition except the last receives its part of the command with a derived key (`share_key`).
Once they have all accepted, the last partition receives its part with the caller's key. The
caller's key is therefore recorded if and only if the whole command was applied.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from hashlib import blake2b
from secrets import token_hex

from distinv._util.messages import Message, text_of
from distinv.client.stopping import stop_cause_of
from distinv.errors import DistinvError, IdempotencyKeyReused, InvalidRequest, OutcomeUnknown
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol.declarations import Across
from distinv.inventory.protocol.kinds import RESERVING
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rejections import is_of_other_credential, reason_of
from distinv.partitions.precheck import precheck
from distinv.partitions.requests import PartitionRequests, raise_first, try_each
from distinv.partitions.results import combine_errors, key_of_other_credential, key_reused, merged
from distinv.partitions.routing import RESERVED, Parts


def check_can_be_split(operations: Sequence[c.Operation]) -> None:
    """Raise InvalidRequest if the command must be atomic and so cannot be split."""
    if any(operation.kind in RESERVING for operation in operations):
        raise InvalidRequest(
            "a reservation cannot span several partitions; reserve or backorder each SKU, or each "
            "group from .split(lines), separately"
        )
    if any(isinstance(operation, c.ShipFrom) for operation in operations):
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
    """Return whether an operation can be applied in parts. A condition could hold for only some."""
    conditions = [name for name in operation.__struct_fields__ if name.startswith("if_")]
    is_conditional = any(getattr(operation, name) is not None for name in conditions)
    return operation.across is Across.IN_PARTS and not is_conditional


def share_key(key: str) -> str:
    """Return the key for the parts of a command that precede its last part."""
    return f"{RESERVED}share:{blake2b(key.encode(), digest_size=16).hexdigest()}"


async def update(
    requests: PartitionRequests, parts: Parts, given: str | None
) -> tuple[Accepted, str]:
    """Apply the command, and return its outcome and its idempotency key.

    The key is `given`, or a generated key if `given` is None.
    """
    key = given or token_hex(16)
    *others, last = sorted(parts)
    applied_before = await _check_before_sending(requests, parts, given)
    send = partial(_send_share, requests, parts, key)
    done: dict[int, Accepted] = {}
    # Resend the shares that were already applied first, to detect a reused key.
    for step in (applied_before, others, [last]):
        accepted, errors = await try_each([number for number in step if number not in done], send)
        done |= accepted
        if not errors:
            continue
        error = combine_errors(errors.values())
        if step is applied_before and isinstance(error, IdempotencyKeyReused):
            raise error  # The earlier shares belong to another command.
        applied = {*applied_before, *done}
        may_be_applied = any(isinstance(failure, OutcomeUnknown) for failure in errors.values())
        if not applied and not may_be_applied:
            raise error  # No partition has changed, so the error is true for the whole command.
        cause = "no response" if isinstance(error, OutcomeUnknown) else text_of(error)
        raise incomplete(key, applied, stop_cause_of(error) or cause) from error
    return merged(done.values()), key


async def _check_before_sending(
    requests: PartitionRequests, parts: Parts, key: str | None
) -> list[int]:
    """Return the partitions in which an earlier call with the caller's key was applied.

    If there are none, raise the error that the command is likely to get. A retry is not checked,
    because its own earlier shares may have used the stock.
    """
    numbers = sorted(parts)
    if key and (applied := await _applied_before(requests, numbers, key)):
        return applied
    _, errors = await try_each(numbers, lambda number: precheck(requests, number, parts[number]))
    if not errors:
        return []
    # A call with the same key may have taken the stock meanwhile.
    if key and (applied := await _applied_before(requests, numbers, key)):
        return applied
    raise combine_errors(errors.values())


async def _send_share(requests: PartitionRequests, parts: Parts, key: str, number: int) -> Accepted:
    """Send one partition its share. Errors refer to the caller's key and to the whole command."""
    share = parts[number]
    is_last = number == max(parts)
    own_key = key if is_last else share_key(key)
    try:
        return await requests.send(number, *share.values(), key=own_key)
    except IdempotencyKeyReused as error:
        if is_of_other_credential(error):
            _, (_, _, owner) = reason_of(error)
            raise key_of_other_credential(key, error.original_seq, str(owner)) from None
        raise key_reused(key, number, error.original_seq) from None
    except DistinvError as error:
        indexes_in_command = list(share)
        error.operation = indexes_in_command[error.operation]
        raise


async def _applied_before(requests: PartitionRequests, numbers: list[int], key: str) -> list[int]:
    """Return the partitions in which an earlier call with this key was applied.

    Raises IdempotencyKeyReused if that call involved different partitions.
    """
    *others, last = numbers
    whole: dict[int, Accepted] = {}  # The uses of the key itself, which completes a command.
    shares: dict[int, Accepted] = {}  # The uses of its share key.

    async def fetch_uses(number: int) -> None:
        whole.update(await requests.uses_of(key, [number]))
        shares.update(await requests.uses_of(share_key(key), [number]))

    _, errors = await try_each(numbers, fetch_uses)
    if whole and not errors:  # A concurrent call may have finished between the queries.
        without_share = [number for number in others if number not in shares]
        _, errors = await try_each(without_share, fetch_uses)
    if errors and (whole or shares):  # Unavailable would imply that nothing was applied.
        error = combine_errors(errors.values())
        raise incomplete(key, whole | shares, text_of(error)) from error
    raise_first(errors)
    if whole:  # A finished call has left exactly these keys if it used the same partitions.
        has_same_partitions = list(whole) == [last] and sorted(shares) == others
    else:
        has_same_partitions = last not in shares
    if not has_same_partitions:
        number, use = next(iter((whole or shares).items()))
        raise key_reused(key, number, use.seq)
    return sorted(shares | whole)


def incomplete(key: str, applied: Iterable[int], cause: str = "") -> OutcomeUnknown:
    """Return the error for a command that is known to be applied only in these partitions."""
    listed = ", ".join(map(str, sorted(applied))) or "none"
    text = Message(
        "the command may have been applied in only some of its partitions (confirmed: "
        "{listed}). Send it again with the idempotency key {key!r} to complete it.",
        listed=listed,
        key=key,
    )
    if cause:
        text = Message("{text} Cause: {cause}", text=text, cause=cause)
    return OutcomeUnknown(text, idempotency_key=key)
