"""`InventoryClient`: the inventory for an application, wherever in the network it is kept.

    async with InventoryClient("shop", key="shop.key") as inventory:
        await inventory.receive({"85123A": 100}, idempotency_key="PO-7")
        receipt = await inventory.ship({"85123A": 6}, idempotency_key="order-1")

It finds the servers by itself, retries, and follows the leader. Every call may be made from any
task of the event loop that entered the context; from another loop it is refused before anything is
sent. Commands take effect in the order in which they were called, each at most once.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import AsyncExitStack
from functools import partial
from types import TracebackType
from typing import Any, Self

import anyio
import anyio.to_thread
from attrs import evolve

from distinv._util.clock import monotonic_us
from distinv._util.entropy import random_id, randomness
from distinv._util.eventloop import Detached, close_stack, task_check
from distinv.api.methods import AsyncInventory
from distinv.client.backend import ClientBackend, called_outside
from distinv.client.backend import Tracer as Tracer
from distinv.client.driver import ClientDriver, complain
from distinv.client.key_change import Ask as AskServer
from distinv.client.key_change import KeyChange
from distinv.client.session import ClientSession
from distinv.client.status import (
    ClusterStatus,
    KnownServer,
    cluster_status,
    known_servers,
)
from distinv.config import SECOND, Config, lan, text_name
from distinv.credentials import (
    SEEN,
    Claims,
    Credential,
    RevokedName,
    decode_claims,
    revoked_names,
)
from distinv.credentials.key_file import KEY_VARIABLE, fingerprint_of, load_key, load_secret
from distinv.discovery.api import DiscoveryContext, DiscoveryFactory
from distinv.discovery.guarded import GuardedDiscovery
from distinv.errors import (
    ConfigError,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    TimedOut,
)
from distinv.transport.addresses import choose_binding, parse_addresses
from distinv.transport.api import Address, TransportContext, TransportFactory
from distinv.wire.endpoint import Endpoint
from distinv.wire.events import Notice
from distinv.wire.keyring import seal_for
from distinv.wire.messages import KeyAnswer, StatusReply

_NO_COMMIT = "The cluster did not commit a log entry in time."


class InventoryClient(AsyncInventory):
    """A client of the cluster `cluster_name`: an async context manager, entered once.

    Where no `async with` block fits, as in a notebook, use `open` and `aclose`.

    It belongs to the event loop in which it was entered. From another one, such as that of a
    second `asyncio.run`, every call raises `WrongEventLoop`, and nothing is sent.

    Every command also takes `reason`, `reference`, `note`, `occurred_at`, `idempotency_key` and
    `timeout` (seconds); every question `read`, `min_seq` and `timeout`. A question with
    `read="linearizable"` sees everything acknowledged before it was asked; with `read="local"`
    one server answers at once from what it has, which is at least at `min_seq`.

    A call ends in its value, in what the inventory refuses (`Rejected`, `NotFound`,
    `InvalidRequest`), in `Unavailable` (certainly not applied), or in `OutcomeUnknown`, whose
    `idempotency_key` is for `resolve`. While no server can be reached because of its key or
    version, that is `PermissionDenied` or `VersionMismatch`.

    After an unknown outcome only a receipt or a refusal settles an idempotency key. Until then a
    retry with the key that fails raises `OutcomeUnknown` again, in every client of this process.
    """

    _backend: ClientBackend

    def __init__(
        self,
        cluster_name: str,
        *,
        key: bytes | str | os.PathLike[str] | Credential | None = None,
        servers: Iterable[str | Address] | None = None,
        plugins: Iterable[object] = (),
        name: str | None = None,
        timeout: float | None = None,
        discovery: str | DiscoveryFactory | None = None,
        transport: str | TransportFactory = "udp",
        config: Config | None = None,
        insecure: bool = False,
        seed: int | None = None,
        tracer: Tracer | None = None,
    ) -> None:
        """What is not given has a working default.

        `key`: the cluster key or a credential, as bytes or the file that holds it, else what the
        environment's DISTINV_KEY names; without one only servers on this machine are found, unless
        `insecure`.
        `servers`: addresses ("HOST:PORT") to ask instead of looking for servers. `name`: the
        actor in the ledger; who has a credential signs by the name in that. `timeout`: seconds that
        a call may take, 10 by default. `discovery` and `transport` name a plugin, or are a factory;
        a discovery that wants to be told something is named as "NAME:ARGUMENT". `seed` makes what
        is random reproducible, but for the ids and the session. `tracer` records a span for each
        command: see `distinv.telemetry.tracing`.

        Raises ConfigError and PluginError.
        """
        from distinv.plugins.manager import plugins_with  # pluggy takes long to import

        self._config = config or lan()
        limits = self._config.limits
        self._cluster_name = text_name("a cluster's name", cluster_name, limits)
        self._name = "" if name is None else text_name("a client's name", name, limits)
        self._key = load_secret(os.environ.get(KEY_VARIABLE) if key is None else key)
        if isinstance(self._key, Credential) and self._name not in ("", self._key.claims.name):
            raise ConfigError(
                f"who has the credential of {self._key.claims.name!r} cannot sign as "
                f"{self._name!r}: leave the name out"
            )
        claims = self._key.claims if isinstance(self._key, Credential) else None
        self._insecure = insecure
        self._servers = parse_addresses(servers or (), self._config.network)
        self._backend = ClientBackend(
            self._cluster_name, claims, self._config.timing, timeout, tracer
        )
        registry = plugins_with(plugins)
        self._discovery = registry.discovery(discovery or ("static" if self._servers else "beacon"))
        self._transport = registry.transport(transport)
        self._random = randomness(seed)
        self._stack = AsyncExitStack()
        self._detached: Detached | None = None

    # --- the context --------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        """Open the network. Servers are looked for meanwhile; nothing waits for them.

        Raises ConfigError for an address that cannot be had.
        """
        if self._backend.driver is not None:
            raise ConfigError("an InventoryClient can be entered only once: make another one")
        self._backend.is_called_inside = task_check()
        async with AsyncExitStack() as stack:
            self._backend.driver = await self._open(stack)
            self._stack = stack.pop_all()
        self._backend.driver.start()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """End the calls that are still open in other tasks, and close the network.

        What the body raised is its own affair: it goes on as it is, and in no group.
        """
        if not self._backend.is_called_inside():
            raise called_outside()
        self._backend.is_closed = True
        if self._backend.driver is not None:
            self._backend.driver.close()
        await close_stack(self._stack, error)

    async def open(self) -> Self:
        """Open the network without `async with`, and return this client.

        It stays open until any task of this event loop awaits `aclose`, or the loop ends. Raises
        ConfigError for an address that cannot be bound, or if the client was opened before.
        """
        detached = Detached(self)
        await detached.open()
        self._detached = detached
        return self

    async def aclose(self) -> None:
        """End the open calls and close the network. Closing a closed client does nothing.

        Raises ConfigError inside `async with`, which closes the client itself.
        """
        if self._backend.is_closed or self._backend.driver is None:
            return
        if self._detached is None:
            raise ConfigError("aclose() is for a client from open(): leave `async with` instead")
        if not self._backend.is_called_inside():
            raise called_outside()
        await self._detached.aclose()

    async def _open(self, stack: AsyncExitStack) -> ClientDriver:
        config = self._config
        binding = await choose_binding(
            evolve(config.network, port=0),
            bind=None,
            has_key=self._key is not None,
            insecure=self._insecure,
            servers=self._servers,
        )
        transport = await self._transport(TransportContext(binding.network, server=False))
        stack.push_async_callback(_close_shielded, transport)
        found = await self._discovery(
            DiscoveryContext(
                network=binding.network,
                servers=self._servers,
                loopback_only=binding.loopback_only,
                server=False,
                cluster_name=self._cluster_name,
                name=self._name,
                address=transport.address,
            )
        )
        discovery = GuardedDiscovery(found, config, complain)
        stack.push_async_callback(_close_shielded, discovery)
        endpoint = self._backend.endpoint = Endpoint(
            self_id=random_id(),
            boot=random_id(),
            seal=seal_for(self._key),
            random=self._random,
            timing=config.timing,
            limits=config.limits,
            payload_bytes=transport.payload_bytes,
        )
        session = ClientSession(
            cluster_name=self._cluster_name,
            endpoint=endpoint,
            timing=config.timing,
            limits=config.limits,
            random=self._random,
            name=self._name,
            targets=discovery.targets,
            nonces=randomness(None),
        )
        group = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(group.cancel_scope.cancel)
        driver = ClientDriver(session, transport, group, self._cluster_name)
        group.start_soon(discovery.listen, driver.hear)
        return driver

    # --- the cluster --------------------------------------------------------------------------

    async def cluster(self, *, digest: bool = False, timeout: float | None = None) -> ClusterStatus:
        """Who leads, who follows, how far each server has come. Raises NoServer.

        With `digest` that of the inventory as well, which is empty otherwise: each server reads
        all of its stock for it, seconds for a million levels.
        """
        replies = await self.status(digest=digest, timeout=timeout)
        known = self._backend.opened().session.servers
        return cluster_status(replies, {server.node: server.address for server in known})

    @property
    def servers(self) -> tuple[KnownServer, ...]:
        """The servers as this client knows them now, by name; the cluster tells of every change.

        Nobody is asked: before the first call it may be empty, and a client that has said nothing
        for 30 s is told again with its next call. `cluster()` asks.
        """
        session = self._backend.opened().session
        return known_servers(session.servers, session.home, monotonic_us())

    @property
    def noticed(self) -> tuple[Notice, ...]:
        """What this client has heard and a person should know: other keys, versions, clusters."""
        return tuple(self._backend.opened().noticed)

    def counters(self) -> dict[str, int]:
        """Counts since the start: `command_retries`, datagrams, repairs."""
        return (self._backend.driver or self._backend.opened()).session.counters()

    async def status(
        self, *, digest: bool = True, timeout: float | None = None
    ) -> tuple[StatusReply, ...]:
        """What each server that can be reached says of itself, word for word.

        Without the inventory's `digest` they answer at once.
        """
        driver = self._backend.require_driver()
        deadline = self._backend.deadline(timeout)
        completion = await driver.call(
            lambda now: driver.session.status(now, deadline, digest=digest)
        )
        return completion.replies

    async def check_commits(self, *, timeout: float | None = None) -> bool:
        """A health check: wait until the cluster commits a log entry, if need be an empty one.

        It changes no stock, takes no seq and opens no session; any valid credential may call it.
        Raises Unavailable if nothing commits. A leader of an earlier release appends no entry for
        it: then it waits only for those that the log already holds, and returns False.
        """
        deadline = self._backend.deadline(timeout)
        try:
            await self._admin_request("check", None, timeout)
            return True
        except OutcomeUnknown:
            raise TimedOut(_NO_COMMIT) from None
        except PermissionDenied:
            await self.whoami(timeout=timeout)  # raises if the credential itself is refused
        except InvalidRequest:
            pass  # an earlier release does not know the request
        replies = await self.status(digest=False, timeout=timeout)
        last = max([each.last_index for each in replies if each.role == "leader"], default=0)
        while max(each.commit for each in replies) < last:
            if monotonic_us() >= deadline:
                raise TimedOut(_NO_COMMIT)
            await anyio.sleep(self._config.timing.retry_us / SECOND)
            replies = await self.status(digest=False, timeout=timeout)
        return False

    async def promote_server(self, server: str | int, *, timeout: float | None = None) -> None:
        """Give a server, named or by its id, a vote; with it another one, as they stay odd.

        Returns when a majority of the voters knows it. Raises NotFound for a server that the
        leader does not hear, InvalidRequest when there are voters enough.
        """
        await self._admin_request("promote", server, timeout)

    async def remove_server(
        self, server: str | int, *, confirmed: bool = False, timeout: float | None = None
    ) -> None:
        """Take a server's vote: when this returns it may be switched off for good.

        While it runs it goes on as a replica without a vote. Raises NotFound, and InvalidRequest
        when nobody else could vote, or when one voter of three would be left, which has to be
        `confirmed`. OutcomeUnknown, as every request about the cluster, when it was sent and not
        confirmed in time: it may be carried out yet, and giving it again does no harm.
        """
        await self._admin_request("remove", server, timeout, confirmed=confirmed)

    async def dismiss_server(
        self, server: str | int, *, confirmed: bool = False, timeout: float | None = None
    ) -> None:
        """Take a server's vote and let it stop by itself, as `Cluster.leave` does from its side.

        Raises what `remove_server` does.
        """
        await self._admin_request("leave", server, timeout, confirmed=confirmed)

    async def transfer_leadership(
        self, server: str | int | None = None, *, timeout: float | None = None
    ) -> None:
        """Let another voter lead, by default the best follower. Returns when it does."""
        await self._admin_request("transfer", server, timeout)

    async def whoami(self, *, timeout: float | None = None) -> Claims | None:
        """What a server takes this client for: the claims of its credential, or None with the
        cluster key, which may do everything."""
        return decode_claims(await self._admin_request("whoami", None, timeout))

    async def revoke_credentials(self, name: str, *, timeout: float | None = None) -> bool:
        """Refuse whoever has this name, from now on and on every server.

        What was under way may still be carried out; when this returns, nothing more is. Returns
        whether the name has been used lately: if not, is it spelt right? Raises InvalidRequest.
        """
        return await self._admin_request("revoke", None, timeout, name=name) == SEEN

    async def allow_credentials(self, name: str, *, timeout: float | None = None) -> None:
        """Take a revocation back: whoever has a credential of this name may use it again."""
        await self._admin_request("allow", None, timeout, name=name)

    async def revoked(self, *, timeout: float | None = None) -> tuple[RevokedName, ...]:
        """The names that were revoked, the last one first."""
        return revoked_names(await self._admin_request("revoked", None, timeout))

    async def add_key(
        self,
        key: bytes | str | os.PathLike[str],
        *,
        confirmed: bool = False,
        timeout: float | None = None,
    ) -> tuple[str, ...]:
        """Let every server understand another cluster key as well: the first of three steps.

        Returns the servers that do not have it yet, as they were not reached: add it once more when
        they are back. `confirmed`: also while another change of the key is unfinished. Raises
        InvalidRequest, PermissionDenied.
        """
        new = load_key(key)
        assert new is not None
        return await self._key_change(timeout).add(new, confirmed=confirmed)

    async def use_key(
        self, key: bytes | str | os.PathLike[str], *, timeout: float | None = None
    ) -> None:
        """Let every server speak under a key that all of them have: the second step.

        `key` may be its fingerprint, eight hex digits. Raises InvalidRequest, PermissionDenied.
        """
        await self._key_change(timeout).use(fingerprint_of(key))

    async def drop_key(
        self,
        key: bytes | str | os.PathLike[str],
        *,
        confirmed: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Let no server understand a key any more: the last step. It ends its credentials, too.

        `confirmed`: also while clients use it. Raises what `use_key` does.
        """
        own = seal_for(self._key).key_print.hex()
        fingerprint = fingerprint_of(key)
        record = partial(self._admin_request, "drop_key", None, timeout, name=fingerprint)
        await self._key_change(timeout).drop(fingerprint, own, record, confirmed=confirmed)

    def _key_change(self, timeout: float | None) -> KeyChange:
        if isinstance(self._key, Credential):
            raise PermissionDenied("Only who has the cluster key may change it.")
        driver, deadline = self._backend.require_driver(), self._backend.deadline(timeout)

        async def survey(ask: AskServer) -> tuple[KeyAnswer, ...]:
            ended = await driver.call(lambda now: driver.session.survey(ask, now, deadline))
            return ended.replies

        look = partial(self.cluster, timeout=timeout)
        return KeyChange(look, survey, sealed=self._key is not None)

    async def _admin_request(
        self,
        what: str,
        server: str | int | None,
        timeout: float | None,
        *,
        confirmed: bool = False,
        name: str = "",
    ) -> bytes:
        driver = self._backend.require_driver()
        deadline = self._backend.deadline(timeout)
        node = 0 if server is None else await self._node_of(server, timeout)
        ended = await driver.call(
            lambda now: driver.session.admin_request(
                what, node, now, deadline, confirmed=confirmed, name=name
            )
        )
        return ended.value or b""

    async def _node_of(self, server: str | int, timeout: float | None) -> int:
        status = await self.cluster(timeout=timeout)
        named = [each.node for each in status.servers if server in (each.name, each.node)]
        if len(named) == 1:
            return named[0]
        names = ", ".join(sorted(each.name for each in status.servers))
        if named:
            raise InvalidRequest(f"{len(named)} servers are named {server!r}: give the id of one.")
        wanted = repr(server) if isinstance(server, str) else f"{server:016x}"
        raise NotFound(f"There is no server {wanted} in this cluster; there are {names}.")


async def _close_shielded(resource: Any) -> None:
    with anyio.CancelScope(shield=True):
        await resource.aclose()
