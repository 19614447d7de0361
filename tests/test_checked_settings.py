"""Settings of the public classes and methods: flags, numbers, paths and wrong types."""

import argparse
import math
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import create_autospec

import pytest
from support.files.reports import report_of

from distinv import (
    Cluster,
    Config,
    ConfigError,
    InvalidRequest,
    InventoryClient,
    InventoryStore,
    Layout,
    Limits,
    LiveStock,
    Network,
    PartitionedClient,
    Timing,
    new_key,
    sync,
)
from distinv._util.disk.paths import config_folder, expand_home, state_folder
from distinv._util.setting_checks import checked_flag, checked_safeguard
from distinv.cli.main import make_parser
from distinv.client.availability import ConnectionProblems
from distinv.runtime.verification import verify
from distinv.testing import MemoryCluster
from distinv.web import make_app

server = partial(Cluster, "shop", data_dir="node")
client = partial(InventoryClient, "shop")
blocking = partial(sync.InventoryClient, "shop")
partitioned = partial(PartitionedClient, ["shop-1"])
blocking_partitioned = partial(sync.PartitionedClient, ["shop-1"])


def app(**settings: Any) -> object:
    return make_app(**{"client": client(), "needs_credential": False, **settings})


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "home"
    folder.mkdir()
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("USERPROFILE", str(folder))
    monkeypatch.chdir(tmp_path)
    return folder


# --- Flags ----------------------------------------------------------------------------------------


def test_checked_flag_reads_text_by_its_meaning() -> None:
    for value in (True, 1, 2, 1.0, "true", "1", "Yes", " ON\n", b"1"):
        assert checked_flag("insecure", value) is True
    for value in (False, 0, None, "", "false", "0", "No", " OFF\n", "None", b"0"):
        assert checked_flag("insecure", value) is False


def test_checked_safeguard_accepts_every_value_that_means_its_truth() -> None:
    for value in (True, 1, "true", "required", False, 0, None, ""):
        assert checked_safeguard("dry_run", value) is bool(value)


@pytest.mark.anyio
@pytest.mark.parametrize("make", [server, client, partitioned])
async def test_insecure_false_as_text_still_requires_a_key(make: Any) -> None:
    config = Config(network=Network(host="0.0.0.0", port=0))

    async def no_transport(context: object) -> Any:
        raise AssertionError("the transport must not be opened")

    with pytest.raises(ConfigError, match="there is no cluster key"):
        async with make(insecure="false", config=config, transport=no_transport):
            pass


@pytest.mark.slow
@pytest.mark.anyio
async def test_confirmed_false_as_text_confirms_nothing() -> None:
    async with MemoryCluster(1) as cluster, cluster.client() as inventory:
        with pytest.raises(InvalidRequest, match="confirm"):
            await inventory.limits(keys_kept_us=3_600_000_000, confirmed="false")
        limits = await inventory.limits(keys_kept_us=3_600_000_000, confirmed="yes")
        assert limits["keys_kept_us"] == 3_600_000_000
        for method in (inventory.add_key, inventory.drop_key):
            with pytest.raises(InvalidRequest, match="confirmed must be True or False"):
                await method(new_key(), confirmed="perhaps")


def test_false_as_text_lifts_no_protection_of_the_stock() -> None:
    Path("in.csv").write_text("sku,quantity\nMUG,1\nTYPO,2\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        before = store.seq
        assert report_of(store.import_file, "in.csv", kind="receive", create="false").errors
        with pytest.raises(InvalidRequest, match="dry_run cannot be turned off"):
            store.import_file("in.csv", kind="receive", create=True, dry_run="no")
        with pytest.raises(InvalidRequest, match="dry_run cannot be turned off"):
            store.undo_import("any", dry_run="0")
        with pytest.raises(InvalidRequest, match="force must be"):
            store.set_on_hand("MUG", 1, force="false")
        assert store.seq == before


# --- Numbers and types ----------------------------------------------------------------------------


def test_settings_given_as_text_are_converted() -> None:
    assert server(expect="3")._plan.settings.expect == 3
    assert Network(port="80", dual_stack="no") == Network(port=80, dual_stack=False)
    assert Timing(heartbeat_us="500").heartbeat_us == 500
    assert Limits(page_rows="5").page_rows == 5


@pytest.mark.slow
def test_unusual_settings_that_work_stay_valid() -> None:
    assert Timing(evict_after_us=math.inf).evict_after_us == math.inf
    assert Network(group_host=None, faults=None) == Network()
    assert make_app(create_autospec(InventoryClient, instance=True), needs_credential=False)
    assert server(data_dir="")._plan.data_dir == Path()
    assert server(servers=[["127.0.0.1", "80"]], seed="a")._plan.servers == (("127.0.0.1", 80),)


@pytest.mark.parametrize("make", [server, client, blocking, partitioned, blocking_partitioned])
def test_servers_and_clients_name_an_invalid_setting(make: Any) -> None:
    for name, value in [
        ("insecure", "flase"),
        ("config", Timing()),
        ("plugins", object()),
        ("plugins", "mine"),
        ("seed", [1]),
        ("key", 5),
        ("servers", 4747),
        ("servers", ("127.0.0.1", 4747)),
        ("servers", [("127.0.0.1", "http")]),
        ("servers", [("127.0.0.1", 70_000)]),
    ]:
        with pytest.raises(ConfigError, match=f"{name} must be"):
            make(**{name: value})


@pytest.mark.parametrize(
    ("make", "name", "value"),
    [
        (server, "expect", "three"),
        (server, "expect", 2.5),
        (server, "data_dir", None),
        (server, "data_dir", "a\0b"),
        (server, "bind", 4747),
        (server, "preempt", "perhaps"),
        (client, "tracer", True),
        (InventoryStore, "path", None),
        (InventoryStore, "clock", 5),
        (InventoryStore, "limits", {"keys_max": 5}),
        (Network, "beacon_port", 70_000),
        (Network, "host", None),
        (Timing, "heartbeat_us", "50ms"),
        (Limits, "page_rows", None),
        (Config, "network", {"port": 1}),
        (LiveStock, "client", "shop"),
        (sync.LiveStock, "client", "shop"),
        (app, "client", "shop"),
        (app, "hosts", "localhost"),
        (app, "origins", [1]),
        (app, "path_prefix", None),
        (app, "stock", True),
        (app, "open_client", True),
        (app, "needs_credential", "false"),
        (app, "direct", "0"),
    ],
)
def test_constructor_names_an_invalid_setting(make: Any, name: str, value: object) -> None:
    with pytest.raises(ConfigError, match=f"{name} (must|cannot)"):
        make(**{name: value})


@pytest.mark.parametrize("options", [{}, {"open_client": print}, {"needs_credential": None}])
def test_make_app_must_be_told_whether_anonymous_use_is_meant(options: dict[str, Any]) -> None:
    with pytest.raises(ConfigError, match="needs_credential=False"):
        make_app(client(), **options)


def test_make_app_refuses_a_blocking_client() -> None:
    with pytest.raises(ConfigError, match="must be an asynchronous"):
        app(client=blocking())


# --- Paths ----------------------------------------------------------------------------------------


def test_tilde_in_the_environment_is_the_home_directory(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (home / "shop.key").write_bytes(new_key())
    monkeypatch.setenv("DISTINV_KEY", "~/shop.key")
    monkeypatch.setenv("XDG_CONFIG_HOME", "~/settings")
    assert server()._plan.key_file == home / "shop.key"
    assert client()._key == (home / "shop.key").read_bytes()
    assert config_folder() == home / "settings" / "distinv"


@pytest.mark.parametrize("value", ["", ".", "settings", "../settings"])
def test_relative_xdg_folders_are_ignored(
    home: Path, monkeypatch: pytest.MonkeyPatch, value: str
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", value)
    monkeypatch.setenv("XDG_STATE_HOME", value)
    assert config_folder() == home / ".config" / "distinv"
    assert state_folder() == home / ".local" / "state" / "distinv"


def test_data_dir_is_in_the_home_directory_unless_a_folder_named_tilde_has_the_data(
    home: Path, caplog: pytest.LogCaptureFixture
) -> None:
    literal = Path("~/node")
    literal.mkdir(parents=True)
    assert server(data_dir="~/node")._plan.data_dir == home / "node"
    (literal / "journal").touch()
    (home / "node").mkdir()
    assert server(data_dir="~/node")._plan.data_dir == literal
    assert str(literal.resolve()) in caplog.text
    assert server(data_dir=Path("~/other"))._plan.data_dir == home / "other"


def test_store_refuses_an_empty_path() -> None:
    with pytest.raises(ConfigError, match="path is empty"):
        InventoryStore("")


@pytest.mark.slow
def test_store_is_in_the_home_directory_unless_a_folder_named_tilde_has_it(home: Path) -> None:
    Path("~").mkdir()
    with InventoryStore("./~/old.db") as store:
        store.put_item("MUG")
    with InventoryStore("~/old.db") as store:
        store.backup("~/new.db")
    with InventoryStore("~/new.db") as store:
        assert store.seq == 1
    assert (home / "new.db").exists()
    assert verify(Path("~/new.db")).seq == 1


def test_expand_home_leaves_other_names_with_a_tilde() -> None:
    for name in ("~root", "~$stock.xlsx", "./~/node", "a/~/b"):
        assert expand_home(name) == name


def test_imports_exports_and_layouts_expand_tilde(home: Path) -> None:
    (home / "in.csv").write_text("sku,quantity\nMUG,1\nMUG,x\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        report = store.import_file(
            "~/in.csv", kind="receive", on_error="skip", refused_to="~/bad.csv"
        )
        store.export("~/out.csv")
    report.layout.save("~/in.toml")
    assert Layout.load("~/in.toml") == Layout.load(home / "in.toml")
    assert (home / "bad.csv").exists()
    assert (home / "out.csv").exists()


def path_options(parser: argparse.ArgumentParser) -> Iterator[Any]:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from path_options(command)
        elif str(action.metavar).startswith(("FILE", "DIR", "SOURCE")):
            yield action


@pytest.mark.slow
def test_every_path_option_expands_tilde(home: Path) -> None:
    options = list(path_options(make_parser()))
    assert options
    for option in options:
        convert = option.type or str
        assert Path(convert("~/x")) == home / "x", option


# --- Advice ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("make", [server, client, partitioned, lambda: LiveStock(client())])
def test_with_on_an_asynchronous_class_says_what_to_use(make: Any) -> None:
    made = make()
    with pytest.raises(TypeError, match="use `async with`"), made:
        pass
    assert not isinstance(made, AbstractContextManager)
    assert not hasattr(made, "__enter__")


@pytest.mark.anyio
@pytest.mark.parametrize(
    "make", [blocking, blocking_partitioned, lambda: sync.LiveStock(blocking())]
)
async def test_async_with_on_a_blocking_class_says_what_to_use(make: Any) -> None:
    made = make()
    with pytest.raises(TypeError, match=f"or distinv.{type(made).__name__} in asynchronous code"):
        async with made:
            pass
    assert not isinstance(made, AbstractAsyncContextManager)
    assert not hasattr(made, "__aenter__")


@pytest.mark.anyio
async def test_async_with_on_a_store_says_what_to_use() -> None:
    with InventoryStore() as store, pytest.raises(TypeError, match="use `with`"):
        async with store:
            pass


@pytest.mark.anyio
async def test_mixin_can_add_the_other_with_statement() -> None:
    class Store(InventoryStore, AbstractAsyncContextManager):
        async def __aexit__(self, *error: object) -> None:
            self.close()

    async with Store() as store:
        assert store.seq == 0


def test_store_refuses_a_clock_that_returns_seconds() -> None:
    with InventoryStore(clock=lambda: 1.5) as store, pytest.raises(ConfigError, match="clock"):
        store.put_item("MUG")


def test_no_server_says_what_to_do() -> None:
    error = ConnectionProblems("shop", has_key=False).unavailable("", connected=False)
    for advice in ("distinv serve", "servers=", "distinv doctor"):
        assert advice in str(error)
