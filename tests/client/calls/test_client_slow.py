"""Clients that wait for an overloaded server do not add to its load."""

from support.client.client_world import SECOND, World

from distinv.client.retries import DOUBLINGS_MAX, SilenceDetector
from distinv.config import Timing

TIMING = Timing()


def test_silence_timeout_grows_for_busy_server_and_recovers() -> None:
    silence = SilenceDetector(TIMING)
    silence.start(0)
    assert silence.has_timed_out(0, TIMING.client_silence_us)
    silence.end()
    silence.was_busy()
    silence.start(0)
    assert not silence.has_timed_out(0, TIMING.client_silence_us)
    assert silence.has_timed_out(0, 2 * TIMING.client_silence_us)
    assert silence.due_at(0) == 2 * TIMING.client_ping_us
    for _ in range(9):
        silence.was_busy()
    assert silence.timeout_us == TIMING.client_silence_us << DOUBLINGS_MAX
    for _ in range(DOUBLINGS_MAX):
        silence.start(0)
        silence.answered()
    assert silence.timeout_us == TIMING.client_silence_us, "the timeout returns to normal"
    silence.answered()
    assert silence.timeout_us == TIMING.client_silence_us


def test_timeout_doubles_when_a_server_presumed_dead_answers_again() -> None:
    """Otherwise, thousands of clients would leave a busy server and search again every 300 ms."""
    world = World()
    world.answer(world.submit(b"0"))
    world.cut.add(world.servers[0].address)
    call = world.submit(b"a", seconds=30)
    world.run_for(TIMING.client_silence_us + SECOND)
    assert world.client.current_server is None
    world.cut.clear()
    world.run_until(lambda: world.client.current_server is not None, world.now + 10 * SECOND)
    detector = world.client.router._silence
    assert detector.timeout_us == 2 * TIMING.client_silence_us
    world.answer(call)
    assert detector.timeout_us == TIMING.client_silence_us
