"""What the simulator has found in the store and in watches: each as the smallest scene of it."""

from __future__ import annotations

from distinv.api import asks, calls
from distinv.api.calls import Call
from distinv.api.watching import Watch
from distinv.entry import Ballot, EntryKind, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.queries import History
from distinv.model import Progress
from distinv.wire.batch import OpenCommand, SessionCommand, encode_batch, session_id

EPOCH_US = 1_700_000_000_000_000


def apply(machine: StateMachine, time_us: int, *work: Call[object]) -> None:
    """One entry, of a session's first commands."""
    session = session_id(machine.position.index + 1, 0)
    commands = [
        OpenCommand(session, "till"),
        *(SessionCommand(session, number, 1, call.encode()) for number, call in enumerate(work, 1)),
    ]
    batch = encode_batch(commands)
    machine.apply(make_entry(machine.position, Ballot(1, 1), time_us, EntryKind.COMMANDS, batch))


def test_what_was_reserved_before_the_log_had_a_time_is_no_problem() -> None:
    """Until a leader's clock is believed its entries bear no time; with the first one that does,
    whatever is held was held just now. The history says 1970, and the verification complained."""
    machine = StateMachine()
    reserve = calls.reserve({"mug": 1}, ttl=60)
    apply(machine, 0, calls.put_item("mug"), calls.receive({"mug": 3}), reserve, reserve)
    apply(machine, 0, calls.commit(2))
    apply(machine, EPOCH_US)
    assert machine.due_us == EPOCH_US + 60_000_000
    assert machine.problems() == []
    apply(machine, EPOCH_US + 60_000_000)
    assert machine.due_us is None
    assert machine.problems() == []


def test_a_server_that_has_yet_to_learn_its_cluster_ends_no_watch() -> None:
    """It had lost its disk, or applied nothing since its restart: its answer was taken for one of
    another cluster."""
    watch = Watch()
    list(watch.read(History(5, 77, 0, (5, 0), ())))
    blank = StateMachine()
    ask = watch.ask()
    (told,) = watch.read(ask.value(blank.query(ask.encode())))
    assert isinstance(told, Progress)
    assert (told.token, told.seq) == ("4d.5.0", 5), "it waits where it was"


def test_a_watch_from_a_seq_may_begin_at_such_a_server() -> None:
    watch = Watch(after=0)
    ask = asks.history((0, 0), 10)
    list(watch.read(ask.value(StateMachine().query(ask.encode()))))
    (told,) = watch.read(History(0, 77, 0, (0, 0), ()))
    (again,) = Watch(after=told.token).read(History(0, 77, 0, (0, 0), ()))
    assert isinstance(again, Progress), "what it gave is a place to go on from"
