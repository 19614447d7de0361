"""The `Call` that every command builder returns, and the options that all commands accept."""

from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Any, Literal, TypedDict
from uuid import UUID

from attrs import evolve, frozen

from distinv.api.arguments import text_id
from distinv.api.values import (
    accepted_or_raise,
)
from distinv.errors import InvalidRequest, OutcomeUnknown, TooManyLines
from distinv.inventory.protocol import commands, outcomes
from distinv.inventory.protocol.commands import Command, Operation
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rules import LIMITS, is_text


class CommandOptions(TypedDict, total=False):
    """Keyword arguments that every command accepts.

    Any command can raise `InvalidRequest` for an invalid argument, and `IdempotencyKeyReused` or
    `TooManyKeys` if it has an idempotency key. On a cluster, it can also raise `Unavailable` (not
    applied), `OutcomeUnknown` (possibly applied) or `PermissionDenied`.

    Rejected commands get a seq too, so seqs have gaps only after a restore. A duration can be a
    number of seconds or a `timedelta`. A reference or an idempotency key can be a string or a
    `UUID`.

    When a command is repeated with its idempotency key, only `note`, `occurred_at`, `late` and the
    order of the lines may differ. A reservation or a stocktake is then returned in its current
    state.

    A call can take longer than its `timeout` in two cases. A failed order across partitions needs
    time to clean up, and each request that checks a count or a reversal, or reads the details of a
    result or an error, has that timeout again.

    Attributes:
        reason: Short reason for the change, such as "sold", "returned" or "damaged". At most 64
            characters. "Reasons" in the manual lists the few that have a meaning.
        reference: Id of the related document, such as an order or an invoice. At most 255
            characters.
        note: Free text of at most 2,000 characters.
        occurred_at: Timezone-aware time of the movement or count. It does not affect the order
            of commands. A movement that is at least five minutes old and happened before its
            level's last physical count leaves `on_hand` unchanged, because the count contains it.
        late: Pass "apply" to change `on_hand` even if a count already contains the movement.
        idempotency_key: Key of at most 128 characters that makes retries safe. Commands with the
            same key take effect only once, and another credential cannot replay them. By default,
            a key lasts until its command is archived.
        timeout: Seconds to wait for the outcome. The default is the client's timeout. Only methods
            accept this option; the functions in `distinv.calls` raise TypeError.
    """

    reason: str | None
    reference: str | UUID | None
    note: str | None
    occurred_at: datetime | None
    late: Literal["auto", "apply"] | None
    idempotency_key: str | UUID | None
    timeout: float | timedelta | None


@frozen
class Call[T_co]:
    """A validated command that has not been sent yet, with a result of type T.

    Create calls with the functions in `distinv.calls`, and pass them to `execute`.
    """

    operations: tuple[Operation, ...]
    idempotency_key: str | None
    read: Callable[[Accepted, str | None], T_co]
    receipt_skus: tuple[tuple[int, str], ...] = ()
    """The index of each operation that reverses a receipt, and a SKU that finds its partition."""
    moved: Mapping[str, str] | None = None
    """The answers about imported goods that a count may include. They are not sent."""

    def encode(self) -> bytes:
        """Encode the command.

        Raises:
            TooManyLines: The command does not fit in one log entry.
        """
        data = commands.encode_command(Command(self.operations, self.idempotency_key or ""))
        if len(data) > LIMITS.batch_bytes:
            raise TooManyLines(f"The command exceeds {LIMITS.batch_bytes} bytes.")
        return data

    def value(self, outcome: bytes, key: str | None = None) -> T_co:
        """Decode the command's outcome, and return its result.

        Args:
            outcome: The encoded outcome from the server's reply.
            key: Key to put in the receipt if the command has no idempotency key.

        Raises:
            DistinvError: The command was rejected. The error has the command's seq.
            OutcomeUnknown: The command was applied, but its full result is no longer stored.
        """
        key = self.idempotency_key or key
        try:
            decoded = outcomes.decode_outcome(outcome)
        except InvalidRequest as error:  # This error would mean that the command had no effect.
            message = f"{error} The command may have been applied. Upgrade this client."
            raise OutcomeUnknown(message, idempotency_key=key) from None
        return self.read(accepted_or_raise(decoded), key)


def call_of[T](
    operation: Operation, options: CommandOptions, read: Callable[[Accepted, str | None], T]
) -> Call[T]:
    key = options.get("idempotency_key")
    if key is not None:
        key = checked_key(key)
    commands.check_operation(operation)
    return Call((operation,), key, read)


def with_answers[T](call: Call[T], moved: Mapping[str, str] | None) -> Call[T]:
    """Return a count's call with its argument `moved`. Raises InvalidRequest."""
    if moved is None:
        return call
    if not isinstance(moved, Mapping) or not all(type(side) is str for side in moved.values()):
        raise InvalidRequest(f"moved must be a mapping of strings, not {moved!r:.60}.")
    return evolve(call, moved=moved)


def checked_key(given: str | UUID) -> str:
    key: str = given if type(given) is str else text_id(given)
    if not is_text(key, LIMITS.key_chars, 1):
        raise InvalidRequest(
            f"An idempotency key must be a string of 1 to {LIMITS.key_chars} characters, or a UUID."
        )
    if ":" in key:  # Only such a key can have the reserved form of a session key.
        commands.check_key(key)
    return key


def with_outcome[T](call: Call[T]) -> Call[tuple[T, Accepted]]:
    """Wrap a call so that it returns the raw outcome along with its usual result."""
    changed: Call[Any] = call
    return evolve(changed, read=lambda accepted, key: (call.read(accepted, key), accepted))
