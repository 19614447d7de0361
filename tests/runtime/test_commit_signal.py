"""`CommitSignal` never loses a notification from the storage thread."""

import threading
from collections.abc import Iterator

import anyio
import pytest

from distinv.runtime.storage_thread import CommitSignal

pytestmark = pytest.mark.anyio

PATIENCE_S = 10


@pytest.fixture
def committed() -> Iterator[CommitSignal]:
    committed = CommitSignal()
    yield committed
    committed.close()


async def wakes_loop(committed: CommitSignal) -> bool:
    with committed.reader() as reader, anyio.move_on_after(0.05):
        await reader.next()
        return True
    return False


async def test_fast_commit_does_not_need_to_wake_the_event_loop(committed: CommitSignal) -> None:
    committed.expect()
    committed.put(1)
    assert committed.wait()
    assert list(committed.outcomes) == [1]
    assert not await wakes_loop(committed)


async def test_slow_commit_wakes_the_loop_through_the_socket(
    committed: CommitSignal,
) -> None:
    committed.expect()
    assert not committed.wait()
    committed.put(1)
    assert await wakes_loop(committed)
    committed.outcomes.clear()
    committed.expect()
    committed.put(2)
    assert await wakes_loop(committed), "the loop is not blocking, so it must be woken"
    assert committed.wait(), "a finished commit is still reported"


async def test_commit_wakes_the_loop_after_the_wait_is_abandoned(committed: CommitSignal) -> None:
    committed.expect()
    committed.forget()
    committed.put(1)
    assert await wakes_loop(committed)


@pytest.mark.slow
async def test_event_loop_never_misses_a_finished_commit(committed: CommitSignal) -> None:
    """Whenever the other thread finishes, either `wait` sees the commit or the loop is woken."""
    for ticket in range(200):
        committed.expect()
        thread = threading.Thread(target=committed.put, args=(ticket,))
        thread.start()
        if not committed.wait():
            with committed.reader() as reader, anyio.fail_after(PATIENCE_S):
                await reader.next()
        thread.join()
        assert committed.outcomes.popleft() == ticket
