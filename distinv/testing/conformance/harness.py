"""Base of the election and multicast harnesses: state machines in seeded virtual time.

The base class provides an event queue, fires deadlines in time order, and keeps a trace for failure
messages. It uses no sockets and no clock.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from functools import partial
from heapq import heappop
from random import Random
from typing import Any, Protocol

from distinv.entry import NodeId
from distinv.testing.virtual_network import EventQueue

_STEPS_MAX = 50_000
"""Step limit of one run. A normal run takes a few hundred; more suggests a message loop."""
_TRACE_LINES = 16


class Machine(Protocol):
    """The interface shared by multicast and election plugins."""

    def deadline(self) -> int | None: ...

    def on_deadline(self, now: int) -> Iterable[Any]: ...


class Harness[MachineT: Machine, ActionT](EventQueue, ABC):
    """A set of state machines, keyed by server id. Subclasses populate `machines`."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.random = Random(seed)
        self.machines: dict[NodeId, MachineT] = {}
        self.lines: list[str] = []

    @abstractmethod
    def act(self, source: NodeId, actions: list[ActionT]) -> None:
        """Validate and execute the actions that the machine of `source` returned from one call."""

    def alive(self) -> list[NodeId]:
        """Return the servers that are still running."""
        return list(self.machines)

    def call(self, node: int, method: Callable[[MachineT], Iterable[ActionT]]) -> list[ActionT]:
        """Call one machine as a server would, and execute the actions that it returns."""
        returned = method(self.machines[NodeId(node)])
        self.require(
            returned is not None,
            "the plugin must return actions, not None; for no action, `return []`",
        )
        actions = list(returned)
        self.act(NodeId(node), actions)
        return actions

    def run(
        self, until: int, stop: Callable[[], bool] = lambda: False, *, late_us: int = 0
    ) -> bool:
        """Process events and deadlines up to the time `until`, or until `stop()` is true.

        Deadlines fire `late_us` late. Return whether `stop` ended the run.
        """
        steps = 0
        while not (stopped := stop()) and (step := self._next(late_us)) and step[0] <= until:
            steps += 1
            self.require(
                steps <= _STEPS_MAX, f"the run exceeded {_STEPS_MAX} messages and deadlines"
            )
            self.now = max(self.now, step[0])
            step[1]()
        if not stopped:
            self.now = until
        return stopped

    def is_idle(self) -> bool:
        """Return whether no event is queued and no live server has a deadline."""
        return self._next(0) is None

    def fire_deadline(self, node: NodeId) -> None:
        """Fire the deadline of `node`, and assert that its next deadline is in the future."""
        self.call(node, lambda machine: machine.on_deadline(self.now))
        due = self.machines[node].deadline()
        assert due is None or due > self.now, (
            f"on_deadline({self.now}) must move the deadline of server {node} into the future, "
            f"but the deadline is {due}; " + self.format_trace()
        )

    def note(self, line: str) -> None:
        self.lines.append(f"  {self.now / 1000:9.3f} ms  {line}")

    def require(self, condition: object, problem: str) -> None:
        """Fail with `problem` and the trace, unless `condition` is true."""
        assert condition, f"{problem}; {self.format_trace()}"

    def format_trace(self) -> str:
        """Return the last lines of the trace, for a failure message."""
        return "\n".join(["trace:", *self.lines[-_TRACE_LINES:]])

    def _next(self, late_us: int) -> tuple[int, Callable[[], None]] | None:
        """Return the time and callback of the next event or deadline, or None."""
        best: tuple[int, Callable[[], None]] | None = None
        for node in self.alive():
            due = self.machines[node].deadline()
            assert due is None or isinstance(due, int), (
                f"deadline() must return an int or None, not {due!r}; {self.format_trace()}"
            )
            if due is not None and (best is None or due + late_us < best[0]):
                best = (due + late_us, partial(self.fire_deadline, node))
        if self._heap and (best is None or self._heap[0][0] <= best[0]):
            return self._heap[0][0], self._call_first
        return best

    def _call_first(self) -> None:
        _, _, call, arguments = heappop(self._heap)
        call(*arguments)


def format_body(body: bytes) -> str:
    return repr(body) if len(body) <= 32 else f"{body[:24]!r}… ({len(body)} bytes)"
