"""Who hears what happens in a server: the log of the program, and the observers plugged in.

All of them are resolved once, at the start, and called once per turn in which something
happened, with the batch of what happened: `Tell` (a line for people), `LeaderChanged`, and the
classes below. An observer that raises is logged, and heard no more of.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence

from attrs import frozen

from distinv.core.events import LeaderChanged, Tell
from distinv.errors import PluginError
from distinv.plugins.observer import Observer, ObserverContext, ObserverFactory
from distinv.transport.api import Address
from distinv.wire.messages import DiskSpace, LogStatus, ServerInfo

LOGGER = logging.getLogger("distinv")

_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
}


@frozen
class Progress:
    """How far this server has come, as log indexes and as the seq of the inventory."""

    commit: int
    applied: int
    seq: int


@frozen
class Started:
    """The server takes part. Sent again, with another id, if it has to join as a new server."""

    node: int
    address: Address


@frozen
class Stopped:
    """The last event of a server that has `Started`."""

    failure: Exception | None


@frozen
class LeaderElected:
    """Sent once for each leadership that this server learns of, its own included."""

    leader: int
    name: str
    term: int


@frozen
class Tick:
    """The server's state: once a second, and when the leader changes."""

    role: str
    """leader, follower, learner, candidate or blank; on a shared log relay or waiting."""
    term: int
    has_leader: bool
    """It follows a leader, or it leads and serves."""
    progress: Progress
    lag: int
    """Log entries that are known to be committed and are not applied here."""
    servers: tuple[ServerInfo, ...]
    """All of the cluster, each with `node`, `name`, `role`, `votes` and `lag`."""
    clients: int
    queues: Mapping[str, int]
    counters: Mapping[str, int]
    """As `Cluster.counters` returns them."""
    log: LogStatus | None = None
    """The shared log, if there is one: its `label`, `problem` and `warnings`."""
    stalled_us: int = 0
    """How long it has waited in vain for a log entry to be committed and applied."""
    disk: DiskSpace | None = None
    """The `free_bytes` and `total_bytes` of the data directory's file system."""


@frozen
class Synced:
    """The storage has made a write durable. Times are those of `time.monotonic_ns`, in µs."""

    index: int
    """Of the last log entry in it; 0 when it held none."""
    start_us: int
    end_us: int


@frozen
class CommandAnswered:
    """This server has taken a command as the leader, and now answers it."""

    kind: str
    """ship, receive, put_item, …; `execute` for several kinds in one command."""
    outcome: str
    """accepted, replayed, or the `code` of the refusal."""
    seq: int
    index: int
    """Of the log entry that holds it."""
    start_us: int
    end_us: int
    trace: bytes
    """What the client's tracer has sent with it; usually empty."""


class Audience:
    """Everybody who listens to one server."""

    attentive = False
    """Somebody besides the log listens."""

    def __init__(
        self, factories: Iterable[tuple[str, ObserverFactory]], cluster_name: str, server_name: str
    ) -> None:
        context = ObserverContext(cluster_name, server_name)
        self._server_name = server_name
        self._observers: list[tuple[str, Observer]] = []
        for name, factory in factories:
            try:
                self._observers.append((name, factory(context)))
            except Exception as error:
                raise PluginError(f"the observer {name} failed at the start: {error!r}") from error
        self.attentive = bool(self._observers)

    def say(self, text: str, level: str = "info") -> None:
        """One line that the runtime itself has to say."""
        self.tell((Tell(level, text),))

    def complain(self, text: str, error: Exception) -> None:
        """A plugin has failed: the line comes with a traceback."""
        self.tell((Tell("error", f"{text}: {error!r}", error),))

    def tell(self, events: Sequence[object]) -> None:
        """What happened in one turn, in order."""
        for event in events:
            if isinstance(event, Tell):
                level, name = _LEVELS[event.level], self._server_name
                LOGGER.log(level, "%s: %s", name, event.text, exc_info=event.error)
        for name, observer in tuple(self._observers):
            try:
                observer.on_events(events)
            except Exception as error:
                self._observers.remove((name, observer))
                self.attentive = bool(self._observers)
                LOGGER.exception(
                    "%s: the observer %s failed and is told nothing more: %r",
                    self._server_name,
                    name,
                    error,
                )


__all__ = [
    "LOGGER",
    "Audience",
    "CommandAnswered",
    "LeaderChanged",
    "LeaderElected",
    "Progress",
    "Started",
    "Stopped",
    "Synced",
    "Tell",
    "Tick",
]
