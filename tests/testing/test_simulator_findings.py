"""Minimal regression tests for store and watch bugs that the simulator found."""

from distinv.api import calls, query_builders
from distinv.api.calls import Call
from distinv.api.watching import Watch
from distinv.entry import Ballot, EntryKind, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.query_results import History
from distinv.model import Progress
from distinv.wire.batch import OpenCommand, SessionCommand, encode_batch, session_id

EPOCH_US = 1_700_000_000_000_000


def apply(machine: StateMachine, time_us: int, *work: Call[object]) -> None:
    """Apply one entry that opens a session and runs the given commands in it."""
    session = session_id(machine.position.index + 1, 0)
    commands = [
        OpenCommand(session, "till"),
        *(SessionCommand(session, number, 1, call.encode()) for number, call in enumerate(work, 1)),
    ]
    batch = encode_batch(commands)
    machine.apply(make_entry(machine.position, Ballot(1, 1), time_us, EntryKind.COMMANDS, batch))


def test_verify_accepts_a_reservation_made_before_the_log_had_timestamps() -> None:
    """Entries have no timestamp until a leader's clock is trusted.

    Held reservations then count from the first timestamp. Their history still says 1970, which
    verification must accept.
    """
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


def test_watch_survives_a_server_that_does_not_know_its_cluster_yet() -> None:
    """A response from a server with an empty store must not be mistaken for another cluster's.

    The store is empty if the server has lost its disk or has applied nothing since its restart.
    """
    watch = Watch()
    list(watch.read(History(5, 77, 0, (5, 0), ())))
    blank = StateMachine()
    ask = watch.query()
    (progress,) = watch.read(ask.value(blank.query(ask.encode())))
    assert isinstance(progress, Progress)
    assert (progress.token, progress.seq) == ("4d.5.0", 5), "the watch should keep its position"


def test_watch_from_a_seq_can_start_on_a_server_with_an_empty_store() -> None:
    watch = Watch(after=0)
    ask = query_builders.history((0, 0), 10)
    list(watch.read(ask.value(StateMachine().query(ask.encode()))))
    (progress,) = watch.read(History(0, 77, 0, (0, 0), ()))
    (again,) = Watch(after=progress.token).read(History(0, 77, 0, (0, 0), ()))
    assert isinstance(again, Progress), "the token should be valid for resuming"
