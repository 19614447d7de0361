"""A simulated server's `never-vote`, `server-addresses` and `watched-copies` files."""

from attrs import define, field

from distinv.entry import NodeId
from distinv.server.engine import Engine
from distinv.server.peers.copy_records import NO_COPIES
from distinv.transport.api import Address
from distinv.wire.messages import CopyRecords


@define
class SimMembershipFiles:
    """The counterpart of `runtime/data_dir/membership_files.py`."""

    abstains_since: int | None = None
    addresses: dict[NodeId, Address] = field(factory=dict)
    copies: CopyRecords = NO_COPIES
    _refresh_at: int = 0

    def save_abstention(self, engine: Engine) -> None:
        abstention = engine.node.abstention
        self.abstains_since = abstention.since
        abstention.is_saved = abstention.since is not None

    def save_copies(self, engine: Engine) -> None:
        self.copies = engine.copies.to_save
        engine.copies.on_saved(self.copies)

    def save_addresses(self, engine: Engine, now: int) -> None:
        if now >= self._refresh_at:
            self._refresh_at = now + engine.context.timing.beacon_us
            self.addresses = engine.hints.refresh()

    def for_new_id(self) -> SimMembershipFiles:
        """Return the files as a server reads them after it has archived its data."""
        since = None if self.abstains_since is None else 0
        return SimMembershipFiles(since, self.addresses, self.copies)
