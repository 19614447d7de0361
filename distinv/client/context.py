"""The objects that the parts of a client's state machine share."""

from collections.abc import Callable, Sequence
from random import Random

from attrs import field, frozen

from distinv.client.open_calls import OpenCalls
from distinv.config import Limits, Timing
from distinv.transport.api import Address
from distinv.wire.endpoint import Endpoint


@frozen(kw_only=True)
class Context:
    """A driver creates one context for each `ClientSession`."""

    cluster_name: str
    name: str
    """The client's name, which is recorded as the actor in the ledger."""
    endpoint: Endpoint
    timing: Timing
    limits: Limits
    random: Random
    targets: Callable[[], Sequence[Address]]
    """Returns the addresses at which to look for servers."""
    connectable: Callable[[Sequence[Address]], Sequence[Address]] = tuple
    """Selects the targets that can accept a TCP connection."""
    discovery_problem: Callable[[], str] = str
    """Returns a sentence that says why targets are missing, or an empty string."""
    nonces: Random | None = None
    """Generates the nonce that identifies a new session, and defaults to `random`.

    Do not seed it outside a simulation, because two clients with the same nonce would share a
    session and its command numbers.
    """
    medium: str | None = None
    """The medium of the driver's transport. If it is "tcp" or `falls_back` is true, the driver must
    also handle addresses of the type `Dialed` (see `routing/dialer.py`).
    """
    falls_back: bool = False
    calls: OpenCalls = field(init=False, factory=OpenCalls)
