"""The observer extension point, for plugins that receive a server's events.

The runtime calls each observer on the event loop, once per turn that produced events. The event
classes are defined in `distinv.runtime.observers`. An observer must not block, because that would
stall the server. If an observer raises an exception, the error is logged and the observer is not
called again.
"""

from collections.abc import Sequence
from typing import Protocol

from attrs import frozen


class Observer(Protocol):
    """Receiver of a server's events. The last event is `Stopped`; release resources then."""

    def on_events(self, events: Sequence[object]) -> None:
        """Handle the events of one turn.

        Args:
            events: The events in order. Ignore any event class that you do not know.
        """
        ...


@frozen
class ObserverContext:
    """Argument of an observer factory, which identifies the observed server."""

    cluster_name: str
    server_name: str


class ObserverFactory(Protocol):
    def __call__(self, context: ObserverContext) -> Observer: ...
