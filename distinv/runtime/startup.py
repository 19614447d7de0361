"""Server startup: open the data directory, store and network, and build the engine and driver.

The data directory is opened before the network, because two servers must never share it. A startup
failure is reported as a one-line error before the server participates in the cluster, and
everything opened so far is closed.
"""

from __future__ import annotations

from contextlib import AsyncExitStack

from attrs import define, frozen

from distinv._util.clock import monotonic_us
from distinv._util.entropy import random_id
from distinv._util.eventloop import close_shielded
from distinv._util.hosts import format_address
from distinv.discovery.api import Discovery, DiscoveryContext
from distinv.discovery.guarded import GuardedDiscovery
from distinv.discovery.medium import medium_problem
from distinv.discovery.static import StaticDiscovery
from distinv.entry import NodeId
from distinv.errors import ConfigError
from distinv.inventory.protocol.commands import decode_command_untrusted
from distinv.runtime.driver import Driver
from distinv.runtime.identity_check import run_identity_check
from distinv.runtime.instrumentation import Measurements
from distinv.runtime.maintenance.ownership import inherit_owner
from distinv.runtime.resources import Plan, Resources, archive_and_reopen, open_resources
from distinv.server.admin.cluster_keys import make_endpoint
from distinv.server.engine import Engine
from distinv.server.peers.dissolving import ResetReason
from distinv.server.peers.identity_check import IdentityCheck
from distinv.sharedlog.backend import shared_log_backend
from distinv.sharedlog.relay import LogSettings
from distinv.transport.addresses import Binding, choose_binding, group_of, own_addresses
from distinv.transport.api import (
    Address,
    GroupListener,
    GroupTransport,
    Transport,
    TransportContext,
    reliability_of,
)
from distinv.transport.hosting import open_transport
from distinv.wire.endpoint import Endpoint
from distinv.wire.keyring import Keyring


@frozen
class Opened:
    driver: Driver
    address: Address
    """The bound address. The host may be 0.0.0.0."""


async def open_server(plan: Plan, stack: AsyncExitStack) -> Opened:
    """Open a server and register its cleanup on `stack`. The caller must run the driver.

    Raises ConfigError, PluginError or StorageError. If another process is running with the id
    stored in the directory, the error is IdentityInUse, a subclass of StorageError.
    """
    binding = await choose_binding(
        plan.config.network,
        bind=plan.bind,
        has_key=plan.key is not None,
        insecure=plan.insecure,
        servers=plan.servers,
        advertise=plan.advertise,
    )
    log = None
    if plan.log is not None:
        log = await plan.log.open()
        stack.push_async_callback(close_shielded, log)
    stack.callback(inherit_owner, plan.data_dir)
    holder = _Holder(await open_resources(plan))
    stack.callback(holder.close)
    transport, discovery = await _open_network(plan, binding, stack)
    name = plan.settings.cluster_name
    boot, found = random_id(), holder.resources.recovered.node
    if found is not None:
        check = _make_identity_check(
            plan, holder.resources.keyring, found, boot, transport, discovery
        )
        await run_identity_check(check, transport, discovery)
    plan.observer_group.log(
        f"listening on {format_address(transport.address)} as a server of cluster {name!r}"
    )
    shared_log = _log_settings(plan, binding, transport)
    engine = _make_engine(plan, holder.resources, boot, transport, discovery, shared_log)

    async def renew(reason: ResetReason) -> Resources:
        resources = holder.resources = await archive_and_reopen(plan, holder.resources, reason)
        _make_engine(
            plan, resources, random_id(), transport, discovery, shared_log, joins=reason.successor
        )
        return resources

    driver = Driver(
        engine=engine,
        transport=transport,
        discovery=discovery,
        storage=holder.resources.storage,
        observer_group=plan.observer_group,
        config=plan.config,
        snapshots=holder.resources.snapshots,
        renew=renew,
        in_memory=holder.resources.inline,
        join_group=lambda: _join_group(plan, transport),
        log=log,
        # `renew` replaces the resources, so look them up on each call.
        on_applied=lambda: holder.resources.mark_applied(),
        measurements=Measurements(monotonic_us) if plan.observer_group.attentive else None,
    )
    return Opened(driver, transport.address)


@define
class _Holder:
    """Holds the server's current resources, so that the right ones are closed after a reset."""

    resources: Resources

    def close(self) -> None:
        self.resources.close()


# --- the network ------------------------------------------------------------------------------


async def _open_network(
    plan: Plan, binding: Binding, stack: AsyncExitStack
) -> tuple[Transport, Discovery]:
    wanted = TransportContext(binding.network, server=True, cluster_name=plan.settings.cluster_name)
    transport = await open_transport(plan.transport, wanted, stack)
    context = DiscoveryContext(
        network=binding.network,
        servers=plan.servers,
        loopback_only=binding.loopback_only,
        server=True,
        cluster_name=plan.settings.cluster_name,
        name=plan.settings.server_name,
        address=transport.address,
        keep_names=getattr(transport, "resolves_names", False),
    )
    found = await plan.discovery(context)
    discovery = GuardedDiscovery(found, plan.config, plan.observer_group.log_error)
    plan.settings.plugin_failures = lambda: [
        *plan.observer_group.failures,
        *(f"the discovery {plan.discovery_name} {each}" for each in discovery.failures.values()),
    ]
    stack.push_async_callback(close_shielded, discovery)
    if problem := await medium_problem(found, transport):
        if plan.log is None and plan.settings.expect != 1:
            raise ConfigError(problem)
        # This server needs to find no other, and its clients may know its address.
        if getattr(transport, "medium", None) == "tcp":
            # Answering a beacon would mean connecting to the sender's UDP port.
            await discovery.aclose()
            plan.observer_group.log("tcp has no beacons, so clients need --servers (servers=)")
            return transport, StaticDiscovery(())
        plan.observer_group.log(problem, "warning")
    return transport, discovery


def _log_settings(plan: Plan, binding: Binding, transport: Transport) -> LogSettings | None:
    if plan.log is None:
        return None
    if binding.advertised is None:
        return LogSettings(
            plan.log.label, lambda: own_addresses(transport.address, binding.network)
        )
    host, port = binding.advertised[0], binding.advertised[1] or transport.address[1]
    plan.observer_group.log(f"advertising the address {format_address((host, port))}")
    return LogSettings(plan.log.label, lambda: [(host, port)], advertised=True)


def _group_of(plan: Plan, transport: Transport) -> Address | None:
    if not isinstance(transport, GroupTransport):
        return None
    return group_of(plan.settings.cluster_name, plan.key, plan.config.network, transport.address[0])


def _join_group(plan: Plan, transport: Transport) -> GroupListener | None:
    """Join the multicast group, or return None if that fails.

    A server that cannot join still works, because it receives messages by unicast instead.
    """
    group = _group_of(plan, transport)
    assert isinstance(transport, GroupTransport)
    assert group is not None
    try:
        return transport.join_group(group)
    except Exception as problem:  # A switch makes all servers join at once, so none may stop.
        plan.observer_group.log(
            f"{problem}; this server will receive messages by unicast instead", "warning"
        )
        return None


def _make_endpoint(
    plan: Plan, keyring: Keyring | None, node: NodeId, boot: int, transport: Transport
) -> Endpoint:
    endpoint = make_endpoint(node, boot, keyring, plan.config, plan.random, transport.payload_bytes)
    endpoint.is_reliable = reliability_of(transport)
    return endpoint


def _make_identity_check(
    plan: Plan,
    keyring: Keyring | None,
    node: NodeId,
    boot: int,
    transport: Transport,
    discovery: Discovery,
) -> IdentityCheck:
    """Create the startup check that detects duplicate server ids.

    Copying a data directory produces two servers with the same id.
    """
    temporary_id, temporary_boot = random_id(), random_id()
    return IdentityCheck(
        node=node,
        boot=boot,
        make_endpoint=lambda: _make_endpoint(
            plan, keyring, temporary_id, temporary_boot, transport
        ),
        targets=discovery.targets,
        timing=plan.config.timing,
        limits=plan.config.limits,
        random=plan.random,
        log=plan.observer_group.log,
        now=monotonic_us(),
    )


# --- the engine -------------------------------------------------------------------------------


def _make_engine(
    plan: Plan,
    resources: Resources,
    boot: int,
    transport: Transport,
    discovery: Discovery,
    shared_log: LogSettings | None,
    *,
    joins: int = 0,
) -> Engine:
    node_id = resources.recovered.node or random_id()
    resources.engine = Engine(
        self_id=node_id,
        settings=plan.settings,
        config=plan.config,
        recovered=resources.recovered,
        machine=resources.machine,
        check_command=decode_command_untrusted,
        read_log=resources.storage.read,
        endpoint=_make_endpoint(plan, resources.keyring, node_id, boot, transport),
        election=plan.election,
        multicast=plan.multicast,
        targets=discovery.targets,
        random=plan.random,
        now=monotonic_us(),
        make_snapshot=resources.snapshots.maker,
        snapshot_sink=resources.snapshots,
        remembered=resources.remembered,
        joins=joins,
        group=_group_of(plan, transport),
        keyring=resources.keyring,
        damage=resources.damage,
        backend=None if shared_log is None else shared_log_backend(shared_log),
    )
    return resources.engine
