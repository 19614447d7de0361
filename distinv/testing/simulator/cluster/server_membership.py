"""A simulated server's `never-vote` and `server-addresses` files."""

from __future__ import annotations

from attrs import define, field

from distinv.entry import NodeId
from distinv.server.engine import Engine
from distinv.transport.api import Address


@define
class SimMembershipFiles:
    """The counterpart of `runtime/membership_files.py`."""

    abstains_since: int | None = None
    addresses: dict[NodeId, Address] = field(factory=dict)
    _refresh_at: int = 0

    def save_abstention(self, engine: Engine) -> None:
        abstention = engine.node.abstention
        self.abstains_since = abstention.since
        abstention.is_saved = abstention.since is not None

    def save_addresses(self, engine: Engine, now: int) -> None:
        if now >= self._refresh_at:
            self._refresh_at = now + engine.context.timing.beacon_us
            self.addresses = engine.hints.refresh()

    def for_new_id(self) -> SimMembershipFiles:
        """Return the files as a server reads them after it has archived its data."""
        return SimMembershipFiles(None if self.abstains_since is None else 0, self.addresses)
