"""`has_client_data` counts accepted commands, and below protocol 4 also sessions and rejections."""

from pathlib import Path

import pytest

from distinv.api.calls import put_item, ship
from distinv.entry import (
    Ballot,
    EntryKind,
    Successor,
    Voter,
    VoterSet,
    encode_successor,
    encode_voters,
    make_entry,
)
from distinv.inventory.apply.machine import StateMachine
from distinv.wire.batch import (
    ClusterSettings,
    OpenCommand,
    SessionCommand,
    encode_batch,
    session_id,
)

VOTERS = encode_voters(VoterSet("shop", 77, (Voter(1, "s1"),)))


def apply(machine: StateMachine, kind: EntryKind, payload: bytes = b"") -> None:
    machine.apply(make_entry(machine.position, Ballot(1, 1), 1, kind, payload))


def test_has_client_data_ignores_internal_log_entries() -> None:
    machine = StateMachine()
    apply(machine, EntryKind.VOTERS, VOTERS)
    apply(machine, EntryKind.NOOP)
    apply(machine, EntryKind.DISSOLVED, encode_successor(Successor(88, "s2")))
    assert not machine.has_client_data
    assert (machine.position.index, machine.seq, machine.session_count) == (3, 0, 0)


def test_has_client_data_counts_a_session_below_protocol_4() -> None:
    machine = StateMachine()
    apply(machine, EntryKind.COMMANDS, encode_batch([OpenCommand(5, "till")]))
    assert machine.has_client_data
    assert machine.seq == 0


def test_has_client_data_stays_true_after_a_restart(tmp_path: Path) -> None:
    path = str(tmp_path / "store.sqlite3")
    machine = StateMachine(path)
    apply(machine, EntryKind.COMMANDS, encode_batch([OpenCommand(5, "till")]))
    command = SessionCommand(session_id(1, 0), 1, 1, put_item("MUG").encode())
    apply(machine, EntryKind.COMMANDS, encode_batch([command]))
    assert machine.seq == 1
    machine.close()
    again = StateMachine(path)
    assert again.has_client_data
    again.close()


@pytest.mark.slow
def test_has_client_data_ignores_sessions_and_rejected_commands(tmp_path: Path) -> None:
    path = str(tmp_path / "store.sqlite3")
    machine = StateMachine(path)
    apply(machine, EntryKind.COMMANDS, encode_batch([OpenCommand(5, "till"), ClusterSettings(4)]))
    steps = [(ship({"MUG": 1}), False), (put_item("MUG"), True), (ship({"MUG": 1}), True)]
    for number, (call, has_data) in enumerate(steps, 1):
        command = SessionCommand(session_id(1, 0), number, number, call.encode())
        apply(machine, EntryKind.COMMANDS, encode_batch([command]))
        assert (machine.seq, machine.has_client_data) == (number, has_data)
        machine.close()
        machine = StateMachine(path)
        assert machine.has_client_data is has_data
    machine.close()
