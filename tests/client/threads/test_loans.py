"""Ownership of the session after each way in which a loan can end.

The loop's sleeps and the caller's waits are scripted, so every interleaving is exact.
"""

import selectors
from queue import SimpleQueue
from threading import Thread
from types import SimpleNamespace

import pytest
from support.client.interrupted_calls import press_ctrl_c

from distinv.client import lending
from distinv.client.lending import Lender, Loan
from distinv.client.open_calls import Completion
from distinv.config import SECOND, Timing
from distinv.errors import NoServer, Overloaded

SERVER, OTHER = ("127.0.0.1", 1), ("127.0.0.1", 2)
NOW, CALL, DESCRIPTOR = 5 * SECOND, 7, 99
REQUEST = [(SERVER, b"request")]
SUCCESS = Completion(CALL, b"done", None)
NAP = ("nap", Timing().link_retransmit_us / 2 / SECOND)
POLL = ("poll", 1)


def input_on(*descriptors):
    return [(SimpleNamespace(fd=each), selectors.EVENT_READ) for each in descriptors]


class Lock:
    """A lock whose timed wait runs the next step of the script, instead of waiting."""

    def __init__(self, sleep, woken):
        self._sleep, self._woken, self._is_locked = sleep, woken, False

    def acquire(self, blocking=True, timeout=None):
        if self._is_locked and blocking:
            self._sleep("nap", timeout)
            self._woken.append(not self._is_locked)
        was_free, self._is_locked = not self._is_locked, True
        return was_free

    def release(self):
        if not self._is_locked:
            raise RuntimeError("release unlocked lock")
        self._is_locked = False


class Session:
    """A session whose every call sends `output`, and ends with the first input."""

    def __init__(self, name):
        self.traffic, self.progress, self.timing = self, name, Timing()
        self.session, self.resends, self.is_idle = 1, 0, True
        self.completions, self.notices, self.pending_reads = [], [], []
        self.output, self.results, self.timer_at = REQUEST, [SUCCESS], NOW + SECOND // 4
        self.on_flush = lambda: None
        self.log = []
        self.short_reads = SimpleNamespace(open={}, due_at=NOW + SECOND // 100)
        watch = SimpleNamespace(on_prompt_response=lambda: self.log.append("prompt"))
        self.router = SimpleNamespace(watch=watch)

    def flush(self, now):
        self.on_flush()
        return self.output

    flush_queued = flush

    def deadline(self):
        return self.timer_at

    def receive(self, data, address, now):
        self.log.append(data)
        self.completions += self.results

    def update_timers(self, now):
        self.log.append("timers")

    def succeed(self, old, progress, long_polls):
        self.log.append(("succeed", progress))

    def assume_sent(self, now):
        self.log.append("assume sent")


class Rig:
    """A lender. This object is also its driver and its socket."""

    descriptor = DESCRIPTOR

    def __init__(self, patch):
        patch.setattr(lending, "native_lock", lambda: Lock(self._sleep, self.woken))
        patch.setattr(lending, "monotonic_us", lambda: NOW)
        self.session = Session("first")
        self.woken = []
        """For each wait on a lock, whether it ended before its timeout."""
        self.needs_loop, self.has_socket, self.is_open = False, True, True
        self.on_wait = lambda: input_on(DESCRIPTOR)
        self.ready, self.sent, self.waits, self.results = [], [], [], []
        self.sleeps, self.handed_back, self.wakes = [], [], 0
        self.loan, self._steps, self._is_caller = None, [], False
        self.lender = Lender(lambda: self if self.is_open else None, self._wake)
        # A patch of the selector's class would also reach the event loops of other threads.
        patch.setattr(self.lender, "_poll", self._poll)

    def sleep(self, *steps, timeout=1):
        """Let the loop sleep once, and run one step whenever it waits."""
        self._steps, self.sleeps, self.handed_back = [*steps], [], []
        return self.lender.select(timeout)

    def call(self, submit=lambda session, now: CALL, **options):
        self.loan = Loan(submit, **options)
        self._is_caller = True
        try:
            self.results.append(self.lender.run(self.loan))
        except KeyboardInterrupt:
            self.results.append("interrupted")
        self._is_caller = False

    def start_slow_call(self, call=None):
        """Run a call in a thread until it calls `pause`."""
        call = call or self.call
        self._paused, self._resumed = SimpleQueue(), SimpleQueue()
        self._thread = Thread(target=lambda: (call(), self._paused.put(None)), daemon=True)
        self._thread.start()
        self._paused.get(timeout=30)

    def pause(self):
        self._is_caller = False
        self._paused.put(None)
        self._resumed.get(timeout=30)
        self._is_caller = True
        return input_on(DESCRIPTOR)

    def wait_for_offer(self):
        """Ask for the session in a thread, which pauses if it has to wait."""
        self._steps = [self.pause]
        self.start_slow_call(lambda: self.results.append(self.lender.is_offering()))

    def finish_slow_call(self):
        self._resumed.put(None)
        self._thread.join(30)
        self._is_caller = False

    def _poll(self, timeout):
        if self._is_caller:
            self.waits.append(timeout)
            return self.on_wait()
        if timeout != 0:
            self._sleep("poll", timeout)
        return self.ready

    def _sleep(self, how, timeout):
        self.sleeps.append((how, timeout))
        assert len(self.sleeps) < 1_000, "the loop never gets its session back"
        if self._steps:
            self._steps.pop(0)()

    def _wake(self):
        self.wakes += 1
        self.lender.recall()

    def lend_socket(self):
        return (SERVER, self) if self.has_socket else None

    def send_elsewhere(self, address, datagram):
        return False

    def send(self, datagrams):
        self.sent += datagrams

    def receive(self, source):
        return [(b"reply", source)]

    def take_back(self, *, is_damaged):
        self.handed_back.append("damaged socket" if is_damaged else "socket")

    def track(self, call, now, attempt):
        self.handed_back.append(call)
        return "future"

    def resume(self, unsent):
        self.handed_back.append([*unsent])

    def replace_session(self):
        self.session = Session("second")
        return self.session


@pytest.fixture
def rig(monkeypatch):
    rig = Rig(monkeypatch)
    with rig.lender:
        yield rig


@pytest.fixture
def napping(rig):
    """A lender whose last offer was used."""
    rig.sleep(rig.call)
    rig.wakes, rig.results, rig.sent = 0, [], []
    return rig


def test_caller_completes_its_call_and_tells_a_polling_loop(rig):
    rig.sleep(rig.call)
    assert (rig.results, rig.sent, rig.waits) == ([SUCCESS], [b"request"], [0.25])
    assert (rig.session.log, rig.session.completions) == ([b"reply", "timers"], [])
    assert (rig.wakes, rig.handed_back, rig.loan.future) == (1, ["socket", []], None)


def test_loop_naps_undisturbed_while_callers_keep_borrowing(napping):
    napping.sleep(lambda: (napping.call(), napping.call()))
    assert (napping.results, napping.sleeps, napping.wakes) == ([SUCCESS] * 2, [NAP], 0)
    napping.sleep()
    assert (napping.sleeps, napping.handed_back) == ([NAP], ["socket"])
    napping.sleep()
    assert napping.sleeps == [POLL]


def test_nap_is_cut_short_by_a_timer_or_an_open_watch(napping):
    napping.sleep(napping.call, timeout=0.001)
    assert napping.sleeps == [("nap", 0.001)]
    napping.session.pending_reads = ["watch"]
    napping.sleep()
    assert napping.sleeps == [("nap", Timing().watch_pace_us / SECOND)]


@pytest.mark.parametrize(
    "leave_work",
    [
        lambda rig: rig.session.results.append(Completion(CALL + 1, b"", None)),
        lambda rig: rig.session.results.insert(0, Completion(CALL + 1, b"", None)),
        lambda rig: rig.session.notices.append("wrong key"),
        lambda rig: setattr(rig, "needs_loop", True),
    ],
)
def test_successful_caller_wakes_a_napping_loop_for_work_that_only_it_can_do(napping, leave_work):
    napping.on_wait = lambda: (leave_work(napping), input_on(DESCRIPTOR))[1]
    napping.sleep(napping.call)
    assert (napping.results, napping.wakes) == ([SUCCESS], 1)


@pytest.mark.parametrize(
    "prevent",
    [
        lambda rig: setattr(rig, "is_open", False),
        lambda rig: setattr(rig, "has_socket", False),
        lambda rig: setattr(rig.session, "is_idle", False),
    ],
)
def test_only_an_open_idle_session_with_a_socket_is_offered(napping, prevent):
    prevent(napping)
    offers = []
    napping.sleep(lambda: (offers.append(napping.lender.is_offering()), napping.call()))
    assert (offers, napping.results, napping.sent) == ([False], [None], [])
    assert (napping.sleeps, napping.handed_back) == ([POLL], [])


def test_loop_with_input_makes_no_offer(rig):
    rig.ready = input_on(3)
    assert rig.sleep() == rig.ready
    assert (rig.sleeps, rig.handed_back) == ([], [])


def test_caller_waits_briefly_for_a_loop_that_is_about_to_sleep(napping):
    napping.sleeps = []
    assert not napping.lender.is_offering()
    assert [how for how, _ in napping.sleeps] == ["nap"]
    napping.call()
    assert (napping.results, napping.sent) == ([None], [])


def test_waiting_caller_is_woken_by_the_next_offer(napping):
    napping.wait_for_offer()
    napping.sleep(napping.finish_slow_call)
    assert (napping.results, napping.woken) == ([True], [True, False])


@pytest.mark.parametrize("had_no_socket", [False, True])
def test_caller_waits_for_a_loop_that_has_been_busy_since_it_connected(rig, had_no_socket):
    if had_no_socket:
        rig.has_socket = False
        rig.sleep()
        rig.has_socket = True
    rig.sleep(timeout=0)
    handed_back = rig.handed_back
    rig.wait_for_offer()
    rig.sleep(rig.finish_slow_call)
    assert rig.results == [True]
    assert handed_back == ["socket"]


def test_caller_does_not_wait_for_a_busy_loop_without_a_socket(rig):
    rig.has_socket = False
    rig.sleep(timeout=0)
    assert not rig.lender.is_offering()
    assert rig.sleeps == []


def test_recall_ends_a_nap(napping):
    napping.sleep(napping.lender.recall)
    assert napping.woken == [True]


def test_recall_prevents_loans_until_the_loop_has_had_a_turn(rig):
    offers = []

    def recall_and_call():
        offers.append(rig.lender.is_offering())
        rig.lender.recall()
        rig.lender.recall()
        offers.append(rig.lender.is_offering())
        rig.call()

    rig.sleep(recall_and_call)
    assert (offers, rig.results, rig.handed_back) == ([True, False], [None], ["socket"])
    rig.sleep(rig.call)
    assert rig.results == [None, SUCCESS]


def test_only_a_read_may_borrow_before_the_cluster_has_opened_a_session(rig):
    rig.session.session = 0
    rig.sleep(lambda: rig.call(is_command=True))
    assert (rig.results, rig.sent, rig.handed_back) == ([None], [], ["socket"])
    rig.sleep(rig.call)
    assert rig.results == [None, SUCCESS]


def test_call_that_the_session_does_not_accept_has_not_begun(rig):
    def overloaded(session, now):
        raise Overloaded("full")

    rig.sleep(lambda: rig.call(overloaded))
    assert (rig.results, rig.loan.future, rig.handed_back) == ([None], None, ["socket", []])


@pytest.mark.parametrize(
    "complicate",
    [
        lambda rig: setattr(rig.session, "output", [*REQUEST, (OTHER, b"hello")]),
        lambda rig: setattr(rig.session, "resends", 1),
        lambda rig: rig.lender.recall(),
    ],
)
def test_loop_sends_the_output_that_a_caller_must_not_send(rig, complicate):
    rig.session.on_flush = lambda: complicate(rig)
    rig.sleep(rig.call)
    assert (rig.results, rig.sent, rig.loan.future) == ([None], [], "future")
    assert rig.handed_back == ["socket", CALL, rig.session.output]


@pytest.mark.parametrize(
    "complicate",
    [
        lambda rig: setattr(rig.session, "timer_at", NOW),
        lambda rig: setattr(rig, "needs_loop", True),
        lambda rig: setattr(rig, "on_wait", input_on),
        lambda rig: setattr(rig, "on_wait", lambda: input_on(3)),
        lambda rig: setattr(rig, "on_wait", lambda: input_on(DESCRIPTOR, 3)),
        lambda rig: setattr(rig, "on_wait", press_ctrl_c),
        lambda rig: setattr(rig.session, "results", [Completion(CALL, None, NoServer("gone"))]),
    ],
)
def test_loop_continues_a_sent_call_in_the_same_session(rig, complicate):
    complicate(rig)
    rig.sleep(rig.call)
    assert rig.results in ([None], ["interrupted"])
    assert (rig.sent, rig.sleeps, rig.loan.future) == ([b"request"], [POLL], "future")
    assert (rig.session.progress, rig.handed_back) == ("first", ["socket", CALL, []])


def test_unfinished_loan_keeps_other_callers_out(rig):
    rig.on_wait, offers = input_on, []
    rig.sleep(lambda: (rig.call(), offers.append(rig.lender.is_offering()), rig.call()))
    assert (offers, rig.sent, rig.loan.call) == ([False], [b"request"], 0)


def test_call_that_is_interrupted_inside_the_session_is_repeated_in_a_new_one(rig):
    rig.session.on_flush = press_ctrl_c
    rig.sleep(lambda: rig.call(lambda session, now: f"call in {session.progress}"))
    assert rig.session.log == [("succeed", "first"), "assume sent"]
    assert (rig.sleeps, rig.handed_back) == ([POLL], ["damaged socket", "call in second", []])


def test_interrupted_call_that_the_new_session_does_not_accept_has_not_begun(rig):
    def submit(session, now):
        raise KeyboardInterrupt if session.progress == "first" else Overloaded("full")

    rig.sleep(lambda: rig.call(submit))
    assert (rig.loan.future, rig.handed_back) == (None, ["damaged socket", []])


def test_loop_waits_for_a_slow_call_that_then_succeeds(rig):
    rig.on_wait = rig.pause
    rig.sleep(rig.start_slow_call, lambda: None, rig.finish_slow_call)
    assert (rig.results, rig.handed_back, rig.wakes) == ([SUCCESS], ["socket", []], 0)


def test_loop_recalls_a_loan_that_keeps_it_from_its_timers(rig):
    rig.session.on_flush = rig.pause
    naps = [lambda: None] * lending._NAPS_PER_TURN
    rig.sleep(rig.start_slow_call, *naps, rig.finish_slow_call)
    assert (rig.results, rig.sent, rig.handed_back) == ([None], [], ["socket", CALL, REQUEST])


@pytest.mark.parametrize("closes_selector", [False, True])
def test_loop_revokes_the_loan_of_a_caller_that_keeps_waiting(rig, closes_selector):
    def wait():
        events = rig.pause()
        if closes_selector:
            raise ValueError("I/O operation on closed epoll object")
        return events

    rig.on_wait = wait
    rig.sleep(rig.start_slow_call)
    rig.finish_slow_call()
    assert rig.sleeps == [POLL] + [NAP] * (lending._NAPS_PER_TURN + 1)
    assert (rig.results, rig.session.log, rig.handed_back) == ([None], [], ["socket", CALL, []])


def test_loop_abandons_the_session_to_a_caller_that_is_stuck_inside(rig):
    rig.session.on_flush = rig.pause
    rig.sleep(rig.start_slow_call)
    rig.finish_slow_call()
    assert rig.sleeps == [POLL] + [NAP] * lending._NAPS_MAX
    assert (rig.results, rig.sent, rig.handed_back) == ([None], [], ["damaged socket", CALL, []])


def test_error_during_a_callers_wait_reaches_the_caller(rig):
    def alarm():
        raise TimeoutError("alarm")

    rig.on_wait = alarm
    with pytest.raises(TimeoutError, match="alarm"):
        rig.sleep(rig.call)


def test_short_read_waits_only_until_it_is_overdue(rig):
    rig.session.short_reads.open = {CALL: "read"}
    rig.sleep(rig.call)
    assert (rig.results, rig.waits) == ([SUCCESS], [0.01])
    assert rig.session.log == [b"reply", "prompt"]


def test_short_read_is_not_completed_by_the_result_of_a_watch(rig):
    changes = Completion(CALL + 1, b"changes", None)
    results = [changes, SUCCESS]
    rig.session.short_reads.open = {CALL: "read"}
    rig.session.receive = lambda *_: rig.session.completions.append(results.pop(0))
    rig.sleep(rig.call)
    assert (rig.results, rig.session.completions) == ([SUCCESS], [changes])


def test_loop_sends_a_short_read_that_needs_another_socket(rig):
    rig.session.short_reads.open = {CALL: "read"}
    rig.session.output = [(OTHER, b"query")]
    rig.sleep(rig.call)
    assert (rig.sent, rig.handed_back) == ([], ["socket", CALL, [(OTHER, b"query")]])


def test_caller_sends_a_short_read_to_a_witness_on_the_same_socket(rig):
    rig.send_elsewhere = lambda *datagram: not rig.sent.append(datagram)
    rig.session.short_reads.open = {CALL: "read"}
    rig.session.output = [(OTHER, b"query")]
    rig.sleep(rig.call)
    assert (rig.sent, rig.results) == ([(OTHER, b"query")], [SUCCESS])


def test_loop_delivers_the_failure_of_a_short_read(rig):
    rig.session.short_reads.open = {CALL: "read"}
    rig.session.results = [Completion(CALL, None, Overloaded("full"))]
    rig.sleep(rig.call)
    assert (rig.results, rig.session.completions) == ([None], rig.session.results)
