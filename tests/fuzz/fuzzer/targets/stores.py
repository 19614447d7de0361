"""Fuzz targets for the commands, queries and log entries that reach the store.

Applying a command must never raise an exception. The command is already in the log, so every server
would crash on it, and crash again after each restart.

There is one special case. A server deliberately stops at a command from a later release, because
skipping the command would make its state differ from that of newer servers. Only a leader that runs
a later release can append such a command.
"""

from collections.abc import Callable, Sequence
from random import Random

import msgspec

from distinv.entry import Ballot, EntryKind, make_entry
from distinv.errors import InvalidRequest
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.protocol import queries, query_results
from distinv.inventory.protocol.commands import (
    decode_command_untrusted,
    encode_command,
    is_from_later_release,
)
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.testing.virtual_network import EPOCH_US
from distinv.wire.batch import (
    CloseSession,
    ClusterSettings,
    LimitChange,
    LogCommand,
    OpenCommand,
    SessionCommand,
    decode_batch,
    encode_batch,
)
from distinv.wire.shared_limits import are_known
from distinv.wire.versions import NEWEST_PROTOCOL
from fuzz.fuzzer.fixtures import tight
from fuzz.fuzzer.inputs.corpus import (
    captured,
    is_premature,
    protocol_for,
    switch_to,
    voter_payloads,
    work,
)
from fuzz.fuzzer.target import Decoding, Target

FLUSH_EVERY = 500


class _StoreFuzz(Decoding):
    """A target with its own state machine, which applies log entries as it would in a server."""

    def __init__(
        self,
        seed: int,
        examples: Sequence[bytes],
        take: Callable[[bytes], None],
        *allowed: type[Exception],
    ) -> None:
        super().__init__(seed, examples, take, allowed)
        self._random = Random(seed)
        self.limits = tight().limits
        self.machine = StateMachine(":memory:", self.limits)
        self._applied = 0
        self._open_session()
        self.apply_batch(encode_batch(switch_to(protocol_for(seed))))
        for call in work():
            self.command(call.encode())

    def _open_session(self) -> None:
        self.session = self.apply_batch(encode_batch([OpenCommand(1, "fuzz")]))[0].session
        self._number = 0

    def apply_batch(self, payload: bytes) -> list[Applied]:
        machine, random = self.machine, self._random
        time_us = max(machine.time_us, EPOCH_US) + int(random.random() ** 8 * 10**11)
        entry = make_entry(machine.position, Ballot(1, 1), time_us, EntryKind.COMMANDS, payload)
        applied = machine.apply(entry)
        self._applied += 1
        if self._applied % FLUSH_EVERY == 0:
            machine.flush()
        return applied

    def command(self, data: bytes) -> None:
        """Apply `data` as the next command of the session."""
        if is_premature(data, self.machine):
            return
        applied = self._next(data)
        if applied.kind == "expired":  # The session was idle for a day.
            self._open_session()
            applied = self._next(data)
        if applied.kind != "expired":
            assert applied.kind == "result", applied
            decode_outcome(applied.result)

    def _next(self, data: bytes) -> Applied:
        self._number += 1
        command = SessionCommand(self.session, self._number, self._number - 5, data)
        return self.apply_batch(encode_batch([command]))[0]

    def sizes(self) -> dict[str, int]:
        return {"sessions": self.machine.session_count, "keys": self.machine._keys.count}

    def check(self) -> None:
        assert self.machine.session_count <= self.limits.sessions_max
        assert self.machine._keys.count <= self.limits.keys_max
        problems = self.machine.problems()
        assert not problems, problems[0]
        self.machine.state_digest()
        self.machine.flush()


class _Commands(_StoreFuzz):
    """Decodes commands, and applies both valid and invalid commands to a store."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, captured(False).commands, self._apply, InvalidRequest)

    def _apply(self, data: bytes) -> None:
        if data and not is_from_later_release(data):
            self.command(data)
        command = decode_command_untrusted(data, self.limits)
        again = decode_command_untrusted(encode_command(command), self.limits)
        assert again == command


class _Queries(_StoreFuzz):
    """Runs queries against a populated store."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, captured(False).queries, self._ask, InvalidRequest)

    def _ask(self, data: bytes) -> None:
        answer = query_results.decode_query_result(self.machine.query(data))
        query = queries.decode_query_untrusted(data, self.limits)
        again = queries.decode_query_untrusted(queries.encode_query(query), self.limits)
        assert again == query
        assert answer.seq <= self.machine.seq


class _Entries(_StoreFuzz):
    """Fuzzes the state machine with the payloads of committed log entries.

    A payload that is not a valid batch is treated as containing no commands. The fuzzer skips
    batches from a later release, because a server is meant to stop on them (`UpgradeNeeded`). It
    also skips commands that the store's protocol does not have yet, which no server appends.
    """

    def __init__(self, seed: int) -> None:
        examples = [*captured(False).payloads, *_batches(seed), *voter_payloads()]
        super().__init__(seed, examples, self._apply)

    def _apply(self, data: bytes) -> None:
        if not _is_batch_of_later_release(data, self.machine):
            self.apply_batch(data)


def _is_batch_of_later_release(data: bytes, machine: StateMachine) -> bool:
    """Return whether only a leader with a newer protocol could have appended this payload."""
    try:
        batch = decode_batch(data)
    except msgspec.ValidationError:
        return True  # The payload is well-formed, but has a command that this release lacks.
    except msgspec.MsgspecError, ValueError, RecursionError:
        return False
    return any(_needs_later_release(command, machine) for command in batch)


def _needs_later_release(command: LogCommand, machine: StateMachine) -> bool:
    """Return whether a command has a protocol, limit or operation that the store does not know."""
    if isinstance(command, ClusterSettings):
        return command.protocol > NEWEST_PROTOCOL or not are_known(command.limits)
    if isinstance(command, LimitChange):
        return not are_known(command.limits)
    if isinstance(command, SessionCommand) and command.command:
        return is_from_later_release(command.command) or is_premature(command.command, machine)
    return False


def _batches(seed: int) -> list[bytes]:
    random = Random(seed)
    commands: list[LogCommand] = [OpenCommand(nonce, f"client {nonce}") for nonce in range(4)]
    bodies = [b"", *captured(False).commands]
    for number in range(1, 12):
        session = random.choice((1 << 12, 2 << 12, 3 << 12))
        commands.append(SessionCommand(session, number, 1, random.choice(bodies)))
        commands.append(CloseSession(session))
    commands += [ClusterSettings(1), ClusterSettings(2)]
    random.shuffle(commands)
    return [encode_batch(commands[at : at + 4]) for at in range(0, len(commands), 2)]


TARGETS = (
    Target(
        "commands",
        "client commands, decoded and applied to a store",
        ("inventory.protocol.commands.decode_command_untrusted",),
        _Commands,
        per_seed=5_000,
        check_every=2_500,
        stateful=True,
    ),
    Target(
        "queries",
        "client queries, decoded and run against a store",
        ("inventory.protocol.queries.decode_query_untrusted",),
        _Queries,
        per_seed=10_000,
        stateful=True,
    ),
    Target(
        "entries",
        "batches of commands in committed log entries",
        (),
        _Entries,
        per_seed=5_000,
        check_every=2_500,
        stateful=True,
    ),
)
