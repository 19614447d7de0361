"""Every kind of plugin is checked against its interface, and later failures are reported."""

import functools
import inspect
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import anyio
import pytest

from distinv import Cluster, InventoryClient, OutcomeUnknown, PluginError, hookimpl
from distinv._util.plugin_errors.exception_reports import DIRECTORY_VARIABLE
from distinv.cli.doctor.diagnosis import diagnose
from distinv.client.status_assembly import cluster_status
from distinv.discovery.api import Discovery
from distinv.election.api import Election
from distinv.multicast.api import Acknowledged, Multicast, OnlyLinks
from distinv.plugins.checks import checked
from distinv.plugins.manager import _HOOKS
from distinv.plugins.observer import Observer
from distinv.sharedlog.api import SharedLog
from distinv.storage.api import Storage
from distinv.testing import DiscoverySuite, SharedLogSuite, TransportSuite, jumping_clock
from distinv.testing.clock import loop_time
from distinv.transport.api import GroupTransport, ReliableTransport, Transport
from distinv.transport.memory import MemoryNetwork

pytestmark = pytest.mark.anyio

ASYNC = {"discovery": Discovery, "transport": Transport, "log": SharedLog}
KINDS = ASYNC | {
    "election": Election,
    "multicast": Multicast,
    "storage": Storage,
    "observer": Observer,
}


@pytest.fixture
def anyio_backend() -> object:
    return jumping_clock("asyncio")


@pytest.fixture
async def virtual_time() -> AsyncIterator[None]:
    with loop_time():
        yield


async def nothing(*arguments: object) -> None:
    pass


async def stream() -> Any:
    yield


def fail(*arguments: object) -> Any:
    raise OSError("password")


def members(kind: str) -> list[str]:
    return [name for name in vars(KINDS[kind]) if not name.startswith("_")]


def factory_of(kind: str, plugin: object) -> Any:
    async def create(context: object) -> object:
        return plugin

    return create if kind in ASYNC else lambda context: plugin


async def create(kind: str, **changes: object) -> Any:
    plugin = SimpleNamespace(**dict.fromkeys(members(kind), fail) | changes)
    made = checked(kind, "mine", factory_of(kind, plugin))(None)
    return await made if inspect.isawaitable(made) else made


def providing(kind: str, factory: object) -> object:
    return type("Plugin", (), {_HOOKS[kind]: hookimpl(lambda self: {"mine": factory})})()


def server(directory: Path, **options: Any) -> Cluster:
    transport = MemoryNetwork().open_transport
    usual = {"transport": transport, "storage": "memory", "servers": ["127.0.0.1:4747"]}
    return Cluster("shop", data_dir=directory / "north", **{"expect": 1} | usual | options)


@pytest.mark.parametrize("kind", _HOOKS)
async def test_each_required_member_is_checked(kind: str) -> None:
    for name in set(members(kind)) - {"destroy", "on_deadline"}:
        with pytest.raises(PluginError, match=f"^the {kind} mine .*Error: {name} is missing$"):
            await create(kind, **{name: None})


@pytest.mark.parametrize(
    ("kind", "name", "member", "problem"),
    [
        ("election", "on_suspect", lambda now: (), r"arguments \(leader, now\)"),
        ("election", "deadline", 5, "must be callable"),
        ("multicast", "on_acknowledged", lambda: (), r"\(peer, count, now\)"),
        ("observer", "on_events", nothing, "must not be async"),
        ("storage", "commit", nothing, "must not be async"),
        ("transport", "receive", stream, "must not be an async generator"),
        ("transport", "address", Path().exists, "must be an attribute"),
    ],
)
async def test_invalid_member_is_named(kind: str, name: str, member: object, problem: str) -> None:
    with pytest.raises(PluginError, match=f"{name} .*{problem}"):
        await create(kind, **{name: member})


@pytest.mark.parametrize(
    ("kind", "changes"),
    [
        ("log", {"destroy": None}),
        ("election", {"deadline": lambda: None, "on_deadline": None}),
        ("election", {"deadline": lambda: 2**62, "on_deadline": None}),
        ("multicast", {"deadline": lambda: {}.get("due"), "on_deadline": None}),
        ("multicast", {"deadline": lambda: None, "on_deadline": lambda: ()}),
        ("election", {"on_suspect": lambda other, names, extra=1: ()}),
        ("storage", {"close": functools.wraps(lambda injected: None)(lambda: None)}),
        ("transport", {"probe": lambda address: nothing() if address else None}),
        ("transport", {"aclose": functools.partial(nothing, 1), "join_group": None}),
        ("discovery", {"refresh": lambda unrelated: None}),
        ("observer", {"on_events": max}),
    ],
)
async def test_unusual_plugin_that_works_is_accepted(kind: str, changes: dict[str, Any]) -> None:
    assert vars(await create(kind, **changes)).items() >= changes.items()


@pytest.mark.parametrize("kind", ASYNC)
async def test_plain_method_must_return_an_awaitable(kind: str) -> None:
    async def echo(*arguments: object) -> object:
        return arguments

    for name, _ in inspect.getmembers(KINDS[kind], inspect.iscoroutinefunction):
        valid = await create(kind, **{name: lambda *arguments: echo(*arguments)})
        assert await getattr(valid, name)(1, 2) == (1, 2)
        invalid = await create(kind, **{name: lambda *arguments: None})
        with pytest.raises(PluginError, match=f"^the {kind} mine is invalid: {name} must be async"):
            await getattr(invalid, name)()


@pytest.mark.parametrize(
    ("kind", "name", "member", "problem"),
    [
        ("election", "on_deadline", None, "is missing"),
        ("election", "on_deadline", nothing, "must not be async"),
        ("multicast", "on_deadline", lambda: (), "must be callable"),
        ("log", "destroy", None, "is missing"),
    ],
)
async def test_invalid_optional_method_fails_its_first_call_and_the_trial(
    kind: str,
    name: str,
    member: object,
    problem: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(tmp_path))
    plugin = await create(kind, **{name: member})
    with pytest.raises(PluginError, match=f"{name} {problem}.* is required"):
        getattr(plugin, name)()
    (report,) = [path async for path in anyio.Path(tmp_path).iterdir()]
    assert f"{name} {problem}" in await report.read_text()


async def test_proxy_keeps_the_classes_and_optional_protocols_of_its_plugin() -> None:
    class Links(OnlyLinks):
        on_send = on_message = on_peer_lost = on_acknowledged = deadline = fail

    multicast = checked("multicast", "mine", lambda context: Links())(None)
    assert isinstance(multicast, OnlyLinks)
    assert isinstance(multicast, Acknowledged)
    transport = await create("transport", join_group=fail)
    assert isinstance(transport, GroupTransport)
    assert not isinstance(transport, ReliableTransport)


async def test_plugin_with_the_whole_interface_gets_no_proxy() -> None:
    assert type(await create("election")) is SimpleNamespace
    assert type(await create("discovery", listen=nothing, aclose=nothing)) is SimpleNamespace


@pytest.mark.slow
@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(
    ("kind", "changes", "problem"),
    [
        ("election", {"deadline": lambda: 0, "on_deadline": None}, "on_deadline is missing"),
        ("multicast", {"deadline": lambda: 0, "on_deadline": None}, "on_deadline is missing"),
        ("discovery", {"aclose": nothing}, "listen must be async"),
    ],
)
async def test_server_logs_and_survives_a_mistake_at_first_use(
    kind: str,
    changes: dict[str, Any],
    problem: str,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
) -> None:
    plugin = SimpleNamespace(**dict.fromkeys(members(kind), lambda *arguments: ()) | changes)
    plugins = [providing(kind, factory_of(kind, plugin))]
    async with server(tmp_path, plugins=plugins, **{kind: "mine"}) as north:
        await north.ready()
        await anyio.sleep(1)
    assert f"PluginError: the {kind} mine is invalid: {problem}" in caplog.text


def with_plain_method(network: MemoryNetwork, method: str) -> Any:
    async def open_transport(context: Any) -> object:
        transport = await network.open_transport(context)
        working = {name: getattr(transport, name) for name in members("transport")}
        return SimpleNamespace(**working | {method: lambda *arguments: None})

    return open_transport


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize("method", ["receive", "aclose"])
async def test_server_raises_for_a_plain_transport_method(method: str, tmp_path: Path) -> None:
    with pytest.raises(PluginError, match=f"{method} must be async"):
        async with server(tmp_path, transport=with_plain_method(MemoryNetwork(), method)) as north:
            await north.ready()


@pytest.mark.usefixtures("virtual_time")
async def test_server_raises_for_a_plain_log_method(tmp_path: Path) -> None:
    log = SimpleNamespace(**dict.fromkeys(members("log"), lambda *arguments: None))
    log.aclose = nothing
    with pytest.raises(PluginError, match="must be async"):
        async with server(tmp_path, log=factory_of("log", log), expect=None) as north:
            await north.ready()


@pytest.mark.slow
@pytest.mark.usefixtures("virtual_time")
async def test_client_fails_its_calls_for_a_plain_probe(tmp_path: Path) -> None:
    network = MemoryNetwork()
    transport = with_plain_method(network, "probe")
    async with InventoryClient("shop", servers=["127.0.0.1:4747"], transport=transport) as client:
        async with server(tmp_path, transport=network.open_transport) as north:
            await north.ready()
            await client.put_item("mug")
        with pytest.raises(OutcomeUnknown):  # This command is in flight when the probe fails.
            await client.put_item("mug")
        with pytest.raises(PluginError, match="probe must be async"):
            await client.put_item("mug")


@pytest.mark.parametrize(("kind", "close"), [("storage", "close"), ("transport", "aclose")])
async def test_rejected_plugin_is_closed(kind: str, close: str) -> None:
    closed: list[str] = []
    with pytest.raises(PluginError):
        await create(kind, read=None, send=None, **{close: lambda: closed.append(kind)})
    assert closed == [kind]


@pytest.mark.slow
@pytest.mark.parametrize("kind", _HOOKS)
async def test_server_does_not_start_with_an_invalid_plugin(kind: str, tmp_path: Path) -> None:
    choice = {"observer": {}, "log": {"log": "mine://"}}.get(kind, {kind: "mine"})
    with pytest.raises(PluginError, match=rf"{kind} mine .* factory must be callable .*\(context"):
        server(tmp_path, plugins=[providing(kind, lambda: None)], **choice)
    for factory, problem in (
        (factory_of(kind, object()), "is missing"),
        (factory_of(kind, None), "returned None"),
        (fail, "OSError"),
    ):
        with pytest.raises(PluginError, match=f"^the {kind} mine failed to start.*{problem}"):
            await server(tmp_path, plugins=[providing(kind, factory)], **choice).__aenter__()


@pytest.mark.parametrize("kind", ["transport", "discovery"])
async def test_client_does_not_start_with_an_invalid_plugin(kind: str) -> None:
    options: Any = {"transport": MemoryNetwork().open_transport, kind: "mine:password"}
    client = InventoryClient("shop", plugins=[providing(kind, factory_of(kind, 1))], **options)
    with pytest.raises(PluginError, match=f"the {kind} mine failed .* aclose is missing"):
        await client.__aenter__()


@pytest.mark.slow
@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize("method", ["targets", "listen", "refresh"])
async def test_status_and_doctor_report_later_failures(method: str, tmp_path: Path) -> None:
    working = {"targets": list, "listen": nothing, "refresh": nothing, "aclose": nothing}
    discovery = SimpleNamespace(**working | {method: fail})
    plugins = [
        providing("discovery", factory_of("discovery", discovery)),
        providing("observer", lambda context: SimpleNamespace(on_events=fail)),
        providing("election", nothing),  # An invalid plugin is harmless until it is selected.
    ]
    transport = MemoryNetwork().open_transport
    async with (
        server(tmp_path, plugins=plugins, discovery="mine", transport=transport) as north,
        InventoryClient("shop", servers=["127.0.0.1:4747"], transport=transport) as client,
    ):
        await north.ready()
        replies = await client.status(digest=False)
        observer, found = lines = cluster_status(replies, {}).mixed_plugins
        assert observer.startswith("on north, the observer mine failed and has been disabled")
        assert found.startswith(f"on north, the discovery mine failed in {method}(): OSError.")
        warnings = [each.text for each in diagnose("shop", replies) if each.mark == "! "]
        assert all(line in " ".join(warnings) for line in lines)
        vars(discovery).update(working)
        with anyio.fail_after(300):
            while lines != (observer,):
                await anyio.sleep(1)
                lines = cluster_status(await client.status(digest=False), {}).mixed_plugins


@pytest.mark.parametrize("suite", [DiscoverySuite, SharedLogSuite, TransportSuite])
def test_suite_can_be_limited_to_asyncio(suite: Any) -> None:
    limited = suite.of(nothing).only("asyncio")
    choose = inspect.unwrap(limited.anyio_backend)
    assert choose(limited(), SimpleNamespace(param="asyncio")) == "asyncio"
    with pytest.raises(pytest.skip.Exception, match="does not support trio"):
        choose(limited(), SimpleNamespace(param="trio"))
    with pytest.raises(ValueError, match="backend must be one of"):
        suite.only("asycnio")
