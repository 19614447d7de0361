"""The session table in isolation, with synthetic stamps and times."""

from typing import Any

import pytest
from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from distinv.config import Limits
from distinv.core.sessions import SessionTable, Skip, decode_session, encode_session

DAY_US = 24 * 3600 * 1_000_000
LIMITS = Limits(sessions_max=3, session_window=4, session_results_bytes=20)


class Driver:
    """Calls the table, using the next log position as the stamp of each call."""

    def __init__(self, limits: Limits = LIMITS) -> None:
        self.table = SessionTable(limits)
        self.stamp = 0
        self.now_us = 0

    def open(self, nonce: int) -> int:
        self.stamp += 1
        return self.table.open(nonce, "name", self.stamp, self.now_us)

    def send(
        self, session: int, number: int, lowest: int = 0, result: bytes = b"result"
    ) -> Skip | None:
        """Send a command. Return the reason why it was skipped, or None if it was applied."""
        self.stamp += 1
        admission = self.table.admit(session, number, lowest, self.stamp, self.now_us)
        if isinstance(admission, Skip):
            self.table.check()
            return admission
        assert admission is self.table.get(session)
        fits = self.table.has_room(admission, len(result))
        self.table.record(admission, result if fits else b"-")
        self.table.check()
        return None


@pytest.fixture
def driver() -> Driver:
    return Driver()


def test_command_numbers_are_admitted_once_and_in_order(driver: Driver) -> None:
    session = driver.open(1)
    assert driver.send(session, 2) is Skip.GAP
    assert driver.send(session, 1, result=b"first") is None
    assert driver.send(session, 1, result=b"other") is Skip.DUPLICATE
    assert driver.table.result(session, 1) == b"first"
    assert driver.send(session, 2) is None
    assert driver.send(session, 4) is Skip.GAP
    assert driver.send(session, 0) is Skip.DUPLICATE
    assert driver.send(session, -5) is Skip.DUPLICATE
    assert driver.send(session, 2**64 - 1) is Skip.GAP
    assert driver.send(99, 1) is Skip.EXPIRED


def test_same_nonce_gets_the_same_session_while_it_is_open(driver: Driver) -> None:
    session = driver.open(1)
    assert driver.open(2) != session
    assert driver.open(1) == session
    assert driver.table.of_nonce(1) == session
    driver.table.close(session)
    assert driver.table.of_nonce(1) is None
    assert driver.open(1) != session


def test_acknowledged_results_are_dropped(driver: Driver) -> None:
    session = driver.open(1)
    for number in (1, 2, 3):
        driver.send(session, number)
    driver.send(session, 4, lowest=3)
    assert [driver.table.result(session, number) for number in (1, 2, 3, 4)] == [
        None,
        None,
        b"result",
        b"result",
    ]
    driver.send(session, 4, lowest=2**64 - 1)
    assert driver.table.result(session, 4) is None
    assert driver.send(session, 4) is Skip.DUPLICATE


def test_session_keeps_a_limited_number_of_results(driver: Driver) -> None:
    session = driver.open(1)
    for number in range(1, 11):
        driver.send(session, number, result=b"x")
    kept = [number for number in range(1, 11) if driver.table.result(session, number)]
    assert kept == [7, 8, 9, 10]


def test_result_is_shortened_if_it_would_exceed_the_byte_limit(driver: Driver) -> None:
    session = driver.open(1)
    driver.send(session, 1, result=b"x" * 15)
    driver.send(session, 2, result=b"y" * 6)
    driver.send(session, 3, result=b"z" * 4)
    assert driver.table.result(session, 2) == b"-"
    assert driver.table.result(session, 3) == b"zzzz"
    driver.send(session, 4, lowest=4, result=b"w" * 20)
    assert driver.table.result(session, 4) == b"w" * 20


def test_least_recently_used_session_is_evicted(driver: Driver) -> None:
    one, two, three = (driver.open(nonce) for nonce in (1, 2, 3))
    driver.send(one, 1)
    driver.send(two, 5)
    four = driver.open(4)
    assert driver.table.get(three) is None
    assert driver.send(three, 1) is Skip.EXPIRED
    assert all(driver.table.get(session) for session in (one, two, four))
    driver.open(5)
    assert driver.table.get(one) is None


def test_session_expires_a_day_after_its_last_use(driver: Driver) -> None:
    one, two = driver.open(1), driver.open(2)
    driver.now_us = DAY_US - 1
    driver.table.expire(driver.now_us)
    driver.send(one, 1)
    driver.now_us = DAY_US
    driver.table.expire(driver.now_us)
    assert driver.table.get(one) is not None
    assert driver.table.get(two) is None
    driver.table.expire(2 * DAY_US - 1)
    assert len(driver.table) == 0
    assert driver.table.of_nonce(1) is None


def test_due_us_is_the_time_of_the_next_possible_expiry(driver: Driver) -> None:
    """`expire` is called only at `due_us`. Using a session can postpone its expiry, but never
    advance it.
    """
    table = driver.table
    assert table.due_us == 0
    table.expire(5)
    assert table.due_us == 5 + DAY_US
    driver.now_us = 10
    one = driver.open(1)
    table.expire(5 + DAY_US)
    assert table.due_us == 10 + DAY_US
    driver.now_us = 20
    driver.send(one, 1)
    table.expire(10 + DAY_US)
    assert table.due_us == 20 + DAY_US
    assert len(table) == 1


def test_collecting_changed_sessions_does_not_affect_the_eviction_order(driver: Driver) -> None:
    one, two, three = (driver.open(nonce) for nonce in (1, 2, 3))
    for session in (one, one, two, one):
        driver.send(session, 1)
        driver.send(session, 2)
        driver.table.take_changed()
        driver.send(session, 3)
        assert [changed for changed, _ in driver.table.take_changed()] == [session]
    driver.open(4)
    assert driver.table.get(three) is None
    driver.open(5)
    assert driver.table.get(two) is None
    assert driver.table.get(one) is not None


def test_first_log_timestamp_expires_no_session(driver: Driver) -> None:
    """Log time starts at 0 and then jumps decades ahead to the present."""
    session = driver.open(1)
    driver.table.take_changed()
    driver.table.start_clock(50_000 * DAY_US)
    assert [changed for changed, _ in driver.table.take_changed()] == [session]
    driver.table.expire(50_000 * DAY_US)
    assert driver.table.get(session) is not None
    driver.table.expire(50_001 * DAY_US)
    assert driver.table.get(session) is None


def test_closed_session_keeps_its_results_until_it_expires(driver: Driver) -> None:
    session = driver.open(1)
    driver.send(session, 1, result=b"kept")
    driver.now_us = DAY_US // 2
    driver.table.close(session)
    driver.table.close(session)
    driver.table.close(12345)
    assert driver.send(session, 2) is Skip.EXPIRED
    assert driver.send(session, 1, lowest=9) is Skip.DUPLICATE
    assert driver.table.result(session, 1) == b"kept"
    driver.table.expire(DAY_US - 1)
    assert driver.table.get(session) is not None
    driver.table.expire(DAY_US)
    assert driver.table.get(session) is None


def test_take_changed_reports_each_change_once(driver: Driver) -> None:
    one = driver.open(1)
    driver.send(one, 1)
    assert [session for session, _ in driver.table.take_changed()] == [one]
    assert driver.table.take_changed() == []
    for nonce in (2, 3, 4):
        driver.open(nonce)
    changed = dict(driver.table.take_changed())
    assert changed[one] is None
    assert len(changed) == 4


STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("open"), st.integers(1, 5)),
        st.tuples(st.just("send"), st.integers(0, 4), st.integers(1, 4), st.integers(0, 5)),
        st.tuples(st.just("close"), st.integers(0, 4)),
        st.tuples(st.just("expire"), st.integers(0, DAY_US)),
    ),
    max_size=40,
)


@settings(max_examples=60)
@given(STEPS, st.integers(0, 40))
def test_session_table_behaves_the_same_after_a_reload(
    steps: list[tuple[Any, ...]], cut: int
) -> None:
    kept, reread = Driver(), Driver()
    disk: dict[int, bytes] = {}
    opened: list[int] = [0]
    for at, (what, *arguments) in enumerate(steps):
        responses: list[object] = []
        for driver in (kept, reread):
            if what == "open":
                responses.append(driver.open(*arguments))
            elif what == "send":
                session = opened[arguments[0] % len(opened)]
                responses.append(driver.send(session, *arguments[1:]))
            elif what == "close":
                driver.table.close(opened[arguments[0] % len(opened)])
            else:
                driver.now_us += arguments[0]
                driver.table.expire(driver.now_us)
            driver.table.check()
        assert len({str(answer) for answer in responses}) <= 1
        if what == "open":
            opened.append(kept.stamp)
        for session, state in reread.table.take_changed():
            if state is None:
                disk.pop(session, None)
            else:
                disk[session] = encode_session(state)
        if at == cut:
            sessions = [decode_session(session, disk[session]) for session in sorted(disk)]
            reread.table = SessionTable(LIMITS, sessions)
            reread.table.check()


def test_lower_limits_evict_the_oldest_sessions_and_results(driver: Driver) -> None:
    first, used, idle = driver.open(1), driver.open(2), driver.open(3)
    for number in range(1, 5):
        driver.send(used, number, result=b"%d" % number)
    driver.send(idle, 1, result=b"-")
    sessions = [each for _, each in driver.table.take_changed() if each is not None]
    lower = SessionTable(evolve(LIMITS, sessions_max=2, session_window=2), sessions)
    lower.take_changed()
    lower.shrink()
    lower.check()
    assert [lower.of_nonce(nonce) for nonce in (1, 2, 3)] == [None, used, idle]
    assert [lower.result(used, number) for number in range(1, 5)] == [None, None, b"3", b"4"]
    assert lower.result(idle, 1) == b"-"
    assert [session for session, _ in lower.take_changed()] == [first, used]


def test_close_all_closes_every_session_with_that_name(driver: Driver) -> None:
    first, second = driver.open(1), driver.open(2)
    other = driver.table.open(3, "other", 9, 0)
    assert driver.table.has_name("name")
    assert not driver.table.has_name("nobody")
    driver.table.close_all("name")
    assert [driver.send(each, 1) for each in (first, second, other)] == [
        Skip.EXPIRED,
        Skip.EXPIRED,
        None,
    ]


def test_stored_session_keeps_its_name_and_stays_closed(driver: Driver) -> None:
    session = driver.open(1)
    driver.send(session, 1)
    driver.table.close(session)
    state = driver.table.get(session)
    assert state is not None
    driver.table = SessionTable(LIMITS, [decode_session(session, encode_session(state))])
    assert driver.table.has_name("name")
    assert driver.send(session, 2) is Skip.EXPIRED


def test_session_is_opened_under_the_given_id(driver: Driver) -> None:
    assert driver.table.open(1, "name", stamp=1, now_us=0, session=77) == 77
    assert driver.send(77, 1) is None
    assert driver.send(1, 1) is Skip.EXPIRED


def test_unknown_session_has_no_result(driver: Driver) -> None:
    assert driver.table.result(99, 1) is None
