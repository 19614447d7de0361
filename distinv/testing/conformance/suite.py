"""Base class of the conformance suites, and shared checks for purity and memory growth."""

import builtins
import gc
import random as random_module
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from random import Random, SystemRandom
from types import BuiltinFunctionType, FrameType, FunctionType, ModuleType
from typing import Any, Self

import pytest

from distinv.election.api import Election
from distinv.entry import NodeId
from distinv.multicast.api import Multicast
from distinv.testing.conformance.harness import Harness, format_body
from distinv.testing.tracebacks import collecting_tracebacks

NOISE_BYTES = (0, 1, 2, 7, 64, 1_000, 10_000)
"""Lengths of the garbage messages, in bytes."""

_IMPURE_MODULES = frozenset(
    {"time", "posix", "nt", "_socket", "select", "_io", "_thread", "_asyncio"}
)
"""C modules that give access to clocks, the operating system or threads."""
_IMPURE_BUILTINS = frozenset({builtins.print, builtins.input, builtins.open})
_TIMES = frozenset({"now", "today", "utcnow"})
"""Methods of `datetime` and `date` that read the clock."""


class Suite:
    """Base class of the conformance suites. The factory under test is a class attribute."""

    @pytest.fixture(autouse=True)
    def _fail_on_background_exceptions(self) -> Iterator[None]:
        """Fail if one of the plugin's tasks, threads or timers raises an exception."""
        with collecting_tracebacks() as tracebacks:
            yield
            if found := tracebacks.take():
                pytest.fail("\n".join(found), pytrace=False)

    @classmethod
    def _of(cls, **settings: Any) -> type[Self]:
        made: type[Self] = type(cls.__name__, (cls,), {"__doc__": cls.__doc__, **settings})
        return made


class DeterministicSuite(Suite):
    """The tests for every plugin that runs inside the engine, and so must be deterministic."""

    def _run_with_faults(self, *, seed: int) -> Harness[Any, Any]:
        """Run the plugin through a scenario with faults."""
        raise NotImplementedError

    def test_the_same_calls_give_the_same_actions(self) -> None:
        """The plugin is deterministic, so that a seed reproduces a simulator run."""
        first, second = (self._run_with_faults(seed=3).lines for _ in range(2))
        for one, other in zip(first, second, strict=False):
            assert one == other, f"two runs with the same seed differ:\n{one}\n{other}"
        assert len(first) == len(second), "two runs with the same seed differ in length"

    def test_it_has_no_clock_no_chance_of_its_own_and_no_io(self) -> None:
        """The plugin uses no clock, I/O or randomness of its own.

        The server calls it between datagrams, so a blocking call would stall the server. The time
        is passed as an argument, and random numbers must come from the context's `random`.
        """
        self._run_with_faults(seed=4)  # Warm up imports and caches.
        with record_impure_calls() as calls:
            self._run_with_faults(seed=4)
        assert calls == [], f"the plugin must not call {', '.join(calls)}"


@contextmanager
def record_impure_calls() -> Iterator[list[str]]:
    """Collect the distinct names of impure functions called inside the block.

    The profiler sees calls into C code however they were imported. Impure calls are those to
    clocks, files, sockets, threads, and any source of randomness except a seeded `Random`.
    """
    seen: dict[str, None] = {}

    def watch(frame: FrameType, event: str, called: Any) -> None:
        if event == "c_call" and (_is_impure(called) or _seeds_from_os(frame, called)):
            seen[f"{_name_of(called)} in {frame.f_code.co_qualname}"] = None

    found: list[str] = []
    before, collecting = sys.getprofile(), gc.isenabled()
    gc.disable()  # GC callbacks of other libraries might read a clock.
    sys.setprofile(watch)
    try:
        yield found
    finally:
        sys.setprofile(before)
        if collecting:
            gc.enable()
        found.extend(name for name in seen if "in record_impure_calls" not in name)


def _is_impure(called: Any) -> bool:
    owner = getattr(called, "__self__", None)
    if isinstance(owner, Random):
        shared: Random = random_module.random.__self__  # type: ignore[attr-defined]
        return owner is shared or isinstance(owner, SystemRandom)
    if isinstance(owner, type):
        return owner.__module__ == "datetime" and called.__name__ in _TIMES
    if isinstance(called, BuiltinFunctionType) and called in _IMPURE_BUILTINS:
        return True
    return getattr(called, "__module__", None) in _IMPURE_MODULES and isinstance(owner, ModuleType)


def _seeds_from_os(frame: FrameType, called: Any) -> bool:
    """Return whether the profiled call seeds a `Random` from the operating system."""
    is_seeding = isinstance(getattr(called, "__self__", None), Random) and (
        called.__name__ == "seed" and frame.f_code.co_name == "seed"
    )
    return is_seeding and frame.f_locals.get("a", 0) is None


def _name_of(called: Any) -> str:
    owner = getattr(called, "__self__", None)
    if isinstance(owner, ModuleType):
        return f"{owner.__name__}.{called.__name__}"
    return str(getattr(called, "__qualname__", called))


def size_of(root: object) -> int:
    """Return the size in bytes of all objects reachable from `root`, except code and modules."""
    total, waiting = 0, [root]
    known = {id(root)}
    while waiting:
        thing = waiting.pop()
        total += sys.getsizeof(thing)
        for part in gc.get_referents(thing):
            if id(part) not in known and not isinstance(part, type | ModuleType | FunctionType):
                known.add(id(part))
                waiting.append(part)
    return total


def noise(random: Random, real: list[bytes]) -> Iterator[bytes]:
    """Yield malformed bodies: random bytes, and real bodies truncated, extended or corrupted."""
    for length in NOISE_BYTES:
        yield bytes(length)
        yield b"\xff" * length
        yield random.randbytes(length)
    for byte in range(256):
        yield bytes([byte])
    for body in real:
        yield body[: random.randrange(len(body) + 1)]
        yield body + random.randbytes(1 + random.randrange(40))
        if body:
            at = random.randrange(len(body))
            yield body[:at] + bytes([body[at] ^ (1 << random.randrange(8))]) + body[at + 1 :]
            yield body * 50


def deliver_noise(net: Harness[Any, Any], body: bytes, receiver: str) -> list[Any]:
    """Give server 2 a malformed message, and return its actions. Fail if the plugin raises."""
    try:
        return net.call(2, lambda plugin: plugin.on_message(NodeId(1), body, net.now))
    except AssertionError:
        raise
    except Exception as error:
        raise AssertionError(f"{format_body(body)} caused {error!r} in {receiver}") from error


def check_growth(
    plugin: Election | Multicast,
    real: Sequence[bytes],
    *,
    now: int,
    noise_bytes: int,
    growth_bytes_max: int,
) -> None:
    """Assert that 3,000 malformed messages, after 300 to warm up, hardly enlarge the plugin.

    Half of the messages are random bytes, and the others are `real` messages with bytes appended.
    """
    random = Random(12)

    def feed(numbers: range) -> int:
        for number in numbers:
            body = random.randbytes(random.randrange(noise_bytes))
            if real and number % 2:
                body = real[number // 2 % len(real)] + random.randbytes(number % 3)
            list(plugin.on_message(NodeId(1 if number % 4 else 3), body, now + number))
        return size_of(plugin)

    before = feed(range(300))
    grown = feed(range(300, 3_300)) - before
    assert grown <= growth_bytes_max, (
        f"the plugin's state grew by {grown} bytes over 3,000 messages"
    )
