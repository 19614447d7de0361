"""Plugin discovery, and one-line errors for invalid plugins."""

import os
import sys
import tempfile
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from attrs import evolve

from distinv.client.client import InventoryClient
from distinv.config import Network
from distinv.discovery.api import Discovery, DiscoveryContext, DiscoveryFactory
from distinv.discovery.static import open_static
from distinv.errors import ConfigError, DistinvError, PluginError
from distinv.plugins import builtin
from distinv.plugins.hookspecs import hookimpl
from distinv.plugins.manager import Plugins
from distinv.plugins.observer import Observer, ObserverContext
from distinv.runtime.cluster import Cluster
from distinv.testing import MemoryCluster, simulate
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.simulator.schedules import SCHEDULES


def some_factory(context: object) -> Any:
    return context


class Named:
    """A plugin that provides one election."""

    def __init__(self, name: Any = "mine", factory: Any = some_factory) -> None:
        self.answer: Any = {name: factory}

    @hookimpl
    def distinv_elections(self) -> Any:
        return self.answer


def install(directory: Path, name: str, source: str, *, module: str | None = None) -> None:
    """Fake an installed distribution `name`, version 1.2, with a module as entry point `door`."""
    module = module or name.replace("-", "_")
    (directory / f"{module}.py").write_text(textwrap.dedent(source))
    info = directory / f"{name.replace('-', '_')}-1.2.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.2\n")
    (info / "entry_points.txt").write_text(f"[distinv]\ndoor = {module}\n")


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A directory for fake distributions, whose modules are unloaded after the test."""
    # The registry is cached by `sys.path`, and pytest reuses the names of deleted directories.
    directory = Path(tempfile.mkdtemp(dir=tmp_path))
    monkeypatch.syspath_prepend(str(directory))
    yield directory
    for file in directory.glob("*.py"):
        sys.modules.pop(file.stem, None)


def one_line(raised: pytest.ExceptionInfo[PluginError]) -> str:
    text = str(raised.value)
    assert "\n" not in text
    return text


# --- the built-ins ----------------------------------------------------------------------------


def test_built_in_plugins_are_registered() -> None:
    plugins = Plugins(installed=False)
    assert plugins.names("election") == ("bully", "ring")
    assert plugins.names("multicast") == ("fanout", "group")
    assert plugins.names("discovery") == ("beacon", "dns", "log", "static")
    assert plugins.names("log") == ("nats", "postgres", "postgresql")
    assert plugins.names("transport") == ("faulty", "tcp", "udp")
    assert plugins.names("storage") == ("journal", "memory")
    assert plugins.names("observer") == ()


def test_built_in_plugins_are_not_registered_twice() -> None:
    listing = [row for row in Plugins().listing() if row.origin.distribution == "distinv"]
    assert [(row.kind, row.name) for row in listing] == [
        (row.kind, row.name) for row in Plugins(installed=False).listing()
    ]


def test_each_plugin_kind_has_a_lookup_method() -> None:
    plugins = Plugins(installed=False)
    elections: Mapping[str, object] = builtin.distinv_elections()
    assert plugins.election("ring") is elections["ring"]
    for choose, name in (
        (plugins.multicast, "fanout"),
        (plugins.discovery, "static"),
        (plugins.transport, "udp"),
        (plugins.storage, "journal"),
    ):
        assert callable(choose(name))


def test_lookup_accepts_a_factory_instead_of_a_name() -> None:
    assert Plugins(installed=False).election(some_factory) is some_factory


class Registry:
    """A discovery plugin that takes an argument."""

    def __init__(self) -> None:
        self.seen: list[DiscoveryContext] = []

    @hookimpl
    def distinv_discoveries(self) -> Mapping[str, DiscoveryFactory]:
        return {"registry": self.open}

    async def open(self, context: DiscoveryContext) -> Discovery:
        self.seen.append(context)
        return await open_static(evolve(context, argument="", servers=(("127.0.0.1", 4747),)))


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("choice", "argument"),
    [
        ("registry", ""),
        ("registry:", ""),
        ("registry:http://10.0.0.1:8500/shop", "http://10.0.0.1:8500/shop"),
    ],
)
async def test_discovery_receives_the_argument_after_its_name(choice: str, argument: str) -> None:
    registry = Registry()
    factory = Plugins([registry], installed=False).discovery(choice)
    await factory(DiscoveryContext(Network(), (), loopback_only=True, server=False))
    assert [context.argument for context in registry.seen] == [argument]


@pytest.mark.anyio
@pytest.mark.parametrize("name", ["beacon", "static"])
async def test_built_in_discovery_takes_no_argument(name: str) -> None:
    factory = Plugins(installed=False).discovery(f"{name}:eth0")
    with pytest.raises(ConfigError, match=f"{name} discovery takes no argument"):
        await factory(DiscoveryContext(Network(), (), loopback_only=True, server=False))


@pytest.mark.parametrize(
    ("kind", "choices"),
    [
        ("election", "bully, ring"),
        ("multicast", "fanout, group"),
        ("discovery", "beacon, dns, log, static"),
        ("transport", "faulty, tcp, udp"),
        ("storage", "journal, memory"),
    ],
)
def test_unknown_plugin_name_error_lists_the_choices(kind: str, choices: str) -> None:
    plugins = Plugins(installed=False)
    with pytest.raises(PluginError) as raised:
        getattr(plugins, kind)("nonsense")
    assert one_line(raised) == f"unknown {kind} 'nonsense'; choose one of: {choices}"


# --- plugins passed in code -------------------------------------------------------------------


def test_plugin_object_adds_a_factory() -> None:
    plugins = Plugins([Named("mine")], installed=False)
    assert plugins.election("mine") is some_factory
    assert plugins.names("election") == ("bully", "mine", "ring")
    (row,) = [row for row in plugins.listing() if row.name == "mine"]
    assert str(row.origin) == "test_plugins.Named"


def test_plugin_module_adds_a_factory() -> None:
    module = ModuleType("somebodys")
    module.distinv_elections = hookimpl(  # type: ignore[attr-defined]
        lambda: [("mine", some_factory)], specname="distinv_elections"
    )
    assert Plugins([module], installed=False).election("mine") is some_factory


def test_hook_may_return_pairs_instead_of_a_mapping() -> None:
    plugin = Named()
    plugin.answer = (pair for pair in [("one", some_factory), ("two", some_factory)])
    assert Plugins([plugin], installed=False).names("election") == ("bully", "one", "ring", "two")


def test_observers_are_sorted_by_name() -> None:
    heard: list[object] = []

    class Listener:
        def on_events(self, events: Sequence[object]) -> None:
            heard.extend(events)

    class Watching:
        @hookimpl
        def distinv_observers(self) -> Mapping[str, Any]:
            return {"watch": lambda context: Listener(), "audit": lambda context: Listener()}

    observers = Plugins([Watching()], installed=False).observers()
    assert [name for name, _ in observers] == ["audit", "watch"]
    observer: Observer = observers[0][1](ObserverContext("shop", "node-1"))
    observer.on_events(["something"])
    assert heard == ["something"]


def test_plugin_registries_are_independent() -> None:
    Plugins([Named("mine")], installed=False)
    assert "mine" not in Plugins(installed=False).names("election")


def test_plugin_passed_twice_is_registered_once() -> None:
    plugin = Named("mine")
    assert "mine" in Plugins([plugin, plugin], installed=False).names("election")


# --- invalid plugins --------------------------------------------------------------------------


def test_duplicate_name_error_names_both_plugins() -> None:
    with pytest.raises(PluginError) as raised:
        Plugins([Named("ring")], installed=False)
    text = one_line(raised)
    assert "two plugins provide the election 'ring'" in text
    assert "distinv" in text
    assert "test_plugins.Named" in text


def test_duplicate_name_within_one_plugin_is_an_error() -> None:
    plugin = Named()
    plugin.answer = [("mine", some_factory), ("mine", some_factory)]
    with pytest.raises(PluginError, match="two plugins provide the election 'mine'"):
        Plugins([plugin], installed=False)


def test_misspelled_hook_is_an_error() -> None:
    class Misspelt:
        @hookimpl
        def distinv_electoins(self) -> Mapping[str, Any]:
            return {}

    with pytest.raises(
        PluginError, match=r"invalid plugin .*Misspelt: .*distinv_electoins"
    ) as raised:
        Plugins([Misspelt()], installed=False)
    one_line(raised)


def test_hook_without_hookimpl_is_an_error() -> None:
    class Unmarked:
        def distinv_elections(self) -> Mapping[str, Any]:
            return {}

    with pytest.raises(PluginError, match="no function marked @hookimpl"):
        Plugins([Unmarked()], installed=False)


def test_hook_with_an_argument_is_an_error() -> None:
    class Asking:
        @hookimpl
        def distinv_elections(self, config: object) -> Mapping[str, Any]:
            return {}

    with pytest.raises(PluginError, match=r"invalid plugin .*Asking: .*config") as raised:
        Plugins([Asking()], installed=False)
    one_line(raised)


def test_plugin_class_instead_of_an_instance_is_an_error() -> None:
    with pytest.raises(PluginError, match="is a class; pass an instance instead"):
        Plugins([Named], installed=False)


def test_hook_wrapper_is_an_error() -> None:
    class Wrapping:
        @hookimpl(wrapper=True)
        def distinv_elections(self) -> Any:
            return (yield)

    with pytest.raises(PluginError, match="is a hook wrapper"):
        Plugins([Wrapping()], installed=False)


def test_exception_in_a_hook_is_reported_with_the_hook_name() -> None:
    class Raising:
        @hookimpl
        def distinv_storages(self) -> Mapping[str, Any]:
            raise RuntimeError("two\nlines")

    with pytest.raises(PluginError, match=r"distinv_storages of .*Raising failed") as raised:
        Plugins([Raising()], installed=False)
    assert "two lines" in one_line(raised)


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        (None, "failed: TypeError"),
        (5, "failed: TypeError"),
        ([("name",)], "instead of"),
        (["ab"], "instead of"),
        ({"": some_factory}, "invalid name ''"),
        ({"With Space": some_factory}, "invalid name 'With Space'"),
        ({"x" * 33: some_factory}, "1 to 32"),
        ({7: some_factory}, "invalid name 7"),
        ({"mine": "not callable"}, "not a factory"),
    ],
)
def test_malformed_hook_result_is_an_error(answer: object, says: str) -> None:
    plugin = Named()
    plugin.answer = answer
    with pytest.raises(PluginError) as raised:
        Plugins([plugin], installed=False)
    assert says in one_line(raised)


# --- installed plugins ------------------------------------------------------------------------

GOOD = """
    from distinv.plugins.hookspecs import hookimpl

    @hookimpl
    def distinv_elections():
        return {"theirs": lambda context: None}
"""


def test_installed_plugin_is_found_with_its_version(site: Path) -> None:
    install(site, "some-election", GOOD)
    plugins = Plugins()
    assert "theirs" in plugins.names("election")
    (row,) = [row for row in plugins.listing() if row.name == "theirs"]
    assert str(row.origin) == "some-election 1.2"
    assert "theirs" not in Plugins(installed=False).names("election")


@pytest.mark.slow
def test_plugin_installed_at_runtime_is_found(site: Path) -> None:
    os.utime(site, (0, 0))
    assert "late" not in Plugins().names("election")
    source = """
        from distinv import hookimpl

        @hookimpl
        def distinv_elections():
            return {"late": print}
    """
    install(site, "late-plugin", source)
    assert "late" in Plugins().names("election")


@pytest.mark.slow
def test_installed_plugin_can_also_be_passed_explicitly(site: Path) -> None:
    install(site, "some-election", GOOD)
    found = Plugins()
    assert "theirs" in found.names("election")
    assert "theirs" in Plugins([sys.modules["some_election"]]).names("election")


def test_name_conflict_of_installed_plugins_names_both_packages(site: Path) -> None:
    install(site, "some-election", GOOD)
    install(site, "other-election", GOOD)
    plugins = Plugins()
    with pytest.raises(PluginError) as raised:
        plugins.election("theirs")
    text = one_line(raised)
    assert "some-election 1.2" in text
    assert "other-election 1.2" in text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "says"),
    [
        ("import no_such_module_of_theirs", "ModuleNotFoundError"),
        ("raise RuntimeError('not\\nmy day')", "RuntimeError: not my day"),
        ("def broken(:", "SyntaxError"),
        ("raise SystemExit('no driver')", "SystemExit: no driver"),
    ],
)
def test_plugin_import_failure_is_reported_in_one_line(site: Path, source: str, says: str) -> None:
    install(site, "broken-election", source)
    plugins = Plugins()
    with pytest.raises(PluginError) as raised:
        plugins.election("theirs")
    text = one_line(raised)
    assert "plugin 'door' from broken-election 1.2 cannot be loaded: " in text
    assert says in text


def hook(definition: str) -> str:
    """Return the source of a plugin with one hook."""
    return f"from distinv import hookimpl\n@hookimpl\ndef distinv_{definition}\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "says"),
    [
        ("", "has no function"),
        (hook("elections(config): return {}"), "config"),
        (hook("electoins(): return {}"), "electoins"),
        (hook("elections(): return {'x': print}") + hook("logs(): 1 / 0"), "ZeroDivisionError"),
        (hook("elections(): return {'bully': print}"), "two plugins"),
    ],
)
def test_broken_plugin_warns_once_and_fails_only_if_selected(
    site: Path, caplog: pytest.LogCaptureFixture, source: str, says: str
) -> None:
    install(site, "unused", source)
    install(site, "some-election", GOOD)
    InventoryClient("shop")
    plugins = Plugins()
    (warning,) = caplog.messages
    assert "unused 1.2" in warning
    assert plugins.names("election") == ("bully", "ring", "theirs")
    assert plugins.election("bully") is builtin.distinv_elections()["bully"]
    with pytest.raises(PluginError, match=says):
        plugins.election("x")
    with pytest.raises(PluginError, match=says):
        Plugins([sys.modules["unused"]])


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_server_reports_the_broken_plugins_that_it_runs_without(site: Path, caplog) -> None:
    install(site, "unloadable", "raise OSError('\\udcff' + 'long' * 9000)")
    install(site, "auditor", hook("observers(): return {'audit': lambda context: 1 / 0}"))
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        (reply,) = await client.status()
        with pytest.raises(DistinvError, match="distinv status"):
            await client.switch(election="theirs")
    observer, unloadable = reply.plugin_failures
    assert observer.startswith("the observer audit failed to start")
    assert "unloadable 1.2 cannot be loaded" in unloadable
    assert b"\\udcfflong" in caplog.text.encode()
    with pytest.raises(PluginError, match="the observer audit failed to start"):
        Cluster("shop", data_dir=site / "data", plugins=[sys.modules["auditor"]])


# --- the simulator ----------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "factory"), [("election", "ring.Ring"), ("multicast", "fanout.fanout")]
)
def test_simulator_uses_an_installed_plugin_only_if_selected(
    site: Path, kind: str, factory: str
) -> None:
    source = f"""
        import distinv
        started = []

        def create(context):
            started.append(context.self_id)
            return distinv.{kind}.{factory}(context)

        @distinv.hookimpl
        def distinv_{kind}s():
            return dict(custom=create)
    """
    install(site, "homework", source)
    plan = draw_plan(5823).changed(["servers=3", "events=300", "mixed=True"]).only([])
    simulate(5823, plan=plan)
    assert "homework" not in sys.modules
    outcome = simulate(5823, plan=plan.changed([f"{kind}=custom"]))
    assert outcome.failure == ""
    assert len(set(sys.modules["homework"].started)) == 3
    assert f"--set {kind}=custom" in outcome.plan.options_from(plan)
    with pytest.raises(ConfigError, match=r"one of .*, custom$"):
        plan.changed([f"{kind}=other"])


@pytest.mark.parametrize("kind", ["election", "multicast"])
def test_simulator_refuses_settings_that_displace_a_plugin(site: Path, kind: str) -> None:
    install(site, "homework", hook(f"{kind}s(): return dict(mine=print)"))
    for name in ("mixed", "switching", "shared_log"):
        draw_plan(1).changed([f"{name}=False", f"{kind}=mine"])
        with pytest.raises(ConfigError, match=f"with {name}=True"):
            draw_plan(1).changed([f"{name}=True", f"{kind}=mine"])


@pytest.mark.slow
def test_scripted_switch_works_with_an_installed_election(site: Path) -> None:
    source = hook("elections(): return {'mine': Ring}") + "from distinv.election.ring import Ring"
    install(site, "homework", source)
    schedule = SCHEDULES["switch-while-away"]
    plan = schedule.draw(1).changed(["election=mine"])
    assert simulate(1, plan=plan, schedule=schedule).failure == ""


# --- many clients -----------------------------------------------------------------------------


def test_entry_points_are_scanned_once_per_process(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Reading every package's metadata per client would stall thousands of starting clients."""
    Plugins()

    def refuse(**selection: object) -> object:
        raise AssertionError("the entry points were scanned again")

    monkeypatch.setattr("importlib.metadata.entry_points", refuse)
    InventoryClient("shop")
    Plugins([Named()])
