"""Keeps a server's cluster, its removal and its notes on other servers outside its journal."""

from collections.abc import Awaitable, Callable
from functools import partial

from distinv.entry import NodeId
from distinv.errors import StorageError
from distinv.runtime.data_dir.addresses_file import SavedAddresses, read_addresses, save_addresses
from distinv.runtime.data_dir.affiliation_file import save_affiliation
from distinv.runtime.data_dir.copies_file import read_copies, save_copies
from distinv.runtime.data_dir.never_vote_file import read_abstention, save_abstention
from distinv.runtime.data_dir.small_files import checksum
from distinv.runtime.resources import KeepsStore, Plan, Resources
from distinv.server.engine import Engine
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.copy_records import NO_COPIES
from distinv.transport.api import Address
from distinv.wire.messages import CopyRecords

type RunInThread = Callable[[Callable[[], None]], Awaitable[None]]


class MembershipFiles:
    """The files of one engine. They are read once, and written whenever their content changes."""

    def __init__(self, plan: Plan, resources: Resources, node: NodeId) -> None:
        self._plan = plan
        self._resources = resources
        self._node = node
        discovery = plan.discovery_option or plan.discovery_name
        beacon_port = plan.config.network.beacon_port
        self._discovery = checksum(f"{discovery} {sorted(plan.servers)} {beacon_port}")
        self._failures: set[str] = set()
        self._addresses: SavedAddresses | None = None
        self.abstains_since: int | None = None
        """The saved value of `Abstention.since`."""
        self.copies = NO_COPIES
        # An in-memory storage has no files, but may keep two of their values across restarts. A
        # server on a shared log needs none of the three, because it has no vote, watches no copies,
        # and finds the other servers in the log.
        if isinstance(resources.storage, KeepsStore):
            self.abstains_since = resources.storage.abstains_since.get(node)
            self.copies = resources.storage.copies
        elif not resources.inline and plan.log is None:
            self.abstains_since = read_abstention(plan.data_dir, node)
            self._addresses = read_addresses(plan.data_dir)
            self.copies = read_copies(plan.data_dir)

    def hints(self) -> dict[NodeId, Address]:
        """Return the saved addresses, if the server still has the list that led to them.

        With another list, or with a search of the local network or of DNS, the directory may be a
        copy for a drill. Such a copy must not find the original cluster.
        """
        has_list = bool(self._plan.servers) or self._plan.discovery_name == "static"
        if not has_list or self._addresses is None or self._addresses.discovery != self._discovery:
            return {}
        return self._addresses.servers

    async def save(self, engine: Engine, run: RunInThread) -> None:
        """Save any changes. A failure is logged once, and the next call tries again."""
        if not engine.joined_cluster:
            return
        abstention = engine.node.abstention
        since = abstention.since
        if since is None:
            abstention.is_saved = False  # The next removal must wait for a new file.
        copies = engine.copies.to_save
        storage = self._resources.storage
        if isinstance(storage, KeepsStore):
            storage.abstains_since = {self._node: since}
            storage.copies = copies
        elif not self._resources.inline and (writes := self._writes(engine)):
            failures: list[str] = []
            await run(partial(_try_each, writes, failures))
            for failure in sorted(set(failures) - self._failures):
                self._plan.observer_group.log(failure, "warning")
            self._failures = set(failures)
        # A failure counts too, because an operator must be able to remove a server with a bad disk.
        abstention.is_saved = since is not None
        engine.copies.on_saved(copies)

    def _writes(self, engine: Engine) -> list[Callable[[], None]]:
        """Return a function for each outdated file."""
        writes: list[Callable[[], None]] = []
        affiliation = self._resources.affiliation.with_id(engine.joined_cluster, self._node)
        if affiliation != self._resources.affiliation:
            writes.append(partial(self._write_affiliation, affiliation))
        since = engine.node.abstention.since
        if since != self.abstains_since:
            writes.append(partial(self._write_abstention, since))
        addresses = SavedAddresses(self._discovery, engine.hints.refresh())
        if addresses.servers and addresses != self._addresses:
            writes.append(partial(self._write_addresses, addresses))
        if engine.copies.to_save != self.copies:
            writes.append(partial(self._write_copies, engine.copies.to_save))
        return writes

    def _write_affiliation(self, affiliation: Affiliation) -> None:
        save_affiliation(self._plan.data_dir, affiliation)
        self._resources.affiliation = affiliation

    def _write_abstention(self, since: int | None) -> None:
        save_abstention(self._plan.data_dir, self._node, since)
        self.abstains_since = since

    def _write_addresses(self, addresses: SavedAddresses) -> None:
        save_addresses(self._plan.data_dir, addresses)
        self._addresses = addresses

    def _write_copies(self, copies: CopyRecords) -> None:
        save_copies(self._plan.data_dir, copies)
        self.copies = copies


def _try_each(writes: list[Callable[[], None]], failures: list[str]) -> None:
    for write in writes:
        try:
            write()
        except StorageError as error:
            # A full disk need not stop a server, whose journal has its space already.
            failures.append(str(error))
