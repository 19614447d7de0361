"""Options shared by several commands, and helpers that turn them into settings."""

from __future__ import annotations

import argparse
import getpass
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

from distinv._util import platforms
from distinv._util.disk.paths import expand_home
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from anyio.abc import TaskGroup

    from distinv.client.client import InventoryClient
    from distinv.config import Config
    from distinv.credentials import Credential
    from distinv.transport.api import Address, TransportFactory

    Commands: TypeAlias = argparse._SubParsersAction[argparse.ArgumentParser]
else:
    Commands = Any


CLUSTER_VARIABLE = "DISTINV_CLUSTER"

_LOOPS: dict[str, tuple[str, dict[str, Any]]] = {
    "asyncio": ("asyncio", {}),
    "trio": ("trio", {}),
    "uvloop": ("asyncio", {"use_uvloop": True}),
}
"""The anyio backend and its options for each value of `--backend`."""


def add_network(parser: argparse.ArgumentParser, *, required: bool = True) -> None:
    """Add the options that select and reach a cluster, for servers and clients alike."""
    group = parser.add_argument_group("network")
    default = os.environ.get(CLUSTER_VARIABLE)
    group.add_argument(
        "--cluster",
        metavar="NAME",
        default=default,
        required=required and default is None,
        help=f"cluster name (default: the {CLUSTER_VARIABLE} environment variable)",
    )
    group.add_argument(
        "--key",
        metavar="FILE",
        type=expand_home,
        help="cluster key file or, for a client, a credential file (default: the DISTINV_KEY "
        "environment variable)",
    )
    group.add_argument(
        "--insecure",
        action="store_true",
        help="use the network without a key, which lets anyone on it change the stock",
    )
    group.add_argument(
        "--servers",
        metavar="HOST:PORT,…",
        help="server addresses to use instead of beacons, or in addition to an explicit "
        "--discovery (default: the DISTINV_SERVERS environment variable)",
    )
    group.add_argument(
        "--discovery",
        metavar="NAME[:ARGUMENT]",
        help="how to find servers: beacon, static, dns:NAME, log:URL or a plugin (default: "
        "static with --servers, otherwise beacon)",
    )
    group.add_argument(
        "--transport",
        metavar="NAME[:ARGUMENT]",
        help="transport plugin, such as udp or tcp (default: udp, with tcp as a fallback)",
    )
    group.add_argument(
        "--beacon-port", metavar="PORT", type=port, help="UDP port for discovery (default: 4746)"
    )
    group.add_argument(
        "--loss",
        metavar="P",
        type=probability,
        default=0.0,
        help="drop each outgoing datagram with this probability, for testing",
    )
    group.add_argument(
        "--seed",
        metavar="N",
        type=whole,
        help="random seed that makes --loss reproducible (default: random)",
    )
    add_backend(group)


def add_backend(parser: argparse._ActionsContainer) -> None:
    parser.add_argument("--backend", choices=tuple(_LOOPS), default="asyncio", help="event loop")


def add_json(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print the result as one JSON object")


def add_client(parser: argparse.ArgumentParser, *, required: bool = True) -> None:
    """Add the options of every command that connects to a cluster as a client."""
    add_json(parser)
    parser.add_argument(
        "--timeout",
        metavar="SECONDS",
        type=positive,
        help="time to wait for a response (default: 10)",
    )
    parser.add_argument(
        "--actor",
        metavar="NAME",
        help="name to record in the ledger (default: the credential's name, or your login name)",
    )
    add_network(parser, required=required)


def add_partitions(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--partitions",
        metavar="N",
        type=checked_type("a whole number from 1 to 64", int, lambda number: 1 <= number <= 64),
        help="number of partitions, for an inventory that is split across the clusters NAME-1 "
        "to NAME-N",
    )


def login_name() -> str | None:
    try:
        return getpass.getuser()
    except KeyError, OSError, ImportError:  # The user in a container may have no name.
        return None


def checked_type[T](
    words: str, convert: Callable[[str], T], good: Callable[[T], bool] = lambda _: True
) -> Callable[[str], T]:
    """Return an argparse type that converts and validates a value.

    `words` describes the valid values in the error message.
    """

    def convert_or_explain(text: str) -> T:
        try:
            value = convert(text)
        except ValueError:
            pass
        else:
            if good(value):
                return value
        raise argparse.ArgumentTypeError(f"{text!r} is not {words}")

    return convert_or_explain


whole = checked_type("a whole number", int)
port = checked_type("a port from 1 to 65535", int, lambda number: 0 < number < 65_536)
count = checked_type("a whole number of at least 1", int, lambda number: number >= 1)
row_count = checked_type("a whole number of at least 0", int, lambda number: number >= 0)
probability = checked_type(
    "a probability of at least 0 and below 1", float, lambda share: 0 <= share < 1
)
positive = checked_type("a number above 0 and below 1000000", float, lambda each: 0 < each < 1e6)


def any_path(text: str) -> Path:
    return Path(expand_home(text))


def utf8_path(text: str) -> Path:
    try:
        text.encode()
    except UnicodeError:
        raise argparse.ArgumentTypeError("the path is not valid UTF-8") from None
    return any_path(text)


def new_database_path(text: str) -> Path:
    if text == "-":
        raise argparse.ArgumentTypeError(
            "cannot write to standard output, because the file is verified after it is written; "
            "give a file name"
        )
    return utf8_path(text)


def reads_file(options: argparse.Namespace, path: Path | None, option: str) -> bool:
    """Return whether to use the local `path` that `option` gave, rather than a cluster.

    The path overrides a cluster name from the environment. Raises ConfigError if the command line
    has both or neither.
    """
    if path is None and options.cluster is not None:
        return False
    if path is None or options.cluster != os.environ.get(CLUSTER_VARIABLE):
        raise ConfigError(f"exactly one of --cluster NAME and {option} is required")
    return True


_SECONDS = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


def _seconds(text: str) -> float:
    unit = _SECONDS.get(text[-1:])
    return float(text) if unit is None else float(text[:-1]) * unit


duration = checked_type(
    "a duration, such as 90 (seconds), 15m, 2h or 7d", _seconds, lambda each: each > 0
)


def config_of(options: argparse.Namespace) -> Config:
    """Return the default configuration with `--beacon-port`, `--loss` and `--seed` applied."""
    from attrs import evolve

    from distinv.config import FaultSettings, lan

    config = lan()
    network = evolve(config.network, faults=FaultSettings(loss=options.loss, seed=options.seed))
    if options.beacon_port is not None:
        network = evolve(network, beacon_port=options.beacon_port)
    return evolve(config, network=network)


def transport_of(
    options: argparse.Namespace, default: str | TransportFactory = "udp"
) -> TransportFactory:
    """Return the factory of the chosen transport, wrapped in `faulty` if faults are requested."""
    from distinv.plugins.manager import plugins_with
    from distinv.plugins.references import load_choice
    from distinv.transport.faulty import STEERING_VARIABLE, FaultyFactory, faulty

    choice = default if options.transport is None else load_choice("transport", options.transport)
    factory: TransportFactory = plugins_with(()).load("transport", choice)
    wants_faults = options.loss or os.environ.get(STEERING_VARIABLE)
    has_faults = isinstance(plugins_with(()).transport(choice), FaultyFactory)
    return faulty(factory) if wants_faults and not has_faults else factory


def client_transport_of(options: argparse.Namespace) -> TransportFactory | None:
    """Like `transport_of`, but return None if a client may choose between UDP and TCP itself."""
    from distinv.transport.faulty import FaultyFactory

    factory = transport_of(options)
    return None if options.transport is None and not isinstance(factory, FaultyFactory) else factory


def servers_of(options: argparse.Namespace) -> Sequence[str | Address]:
    """Return the addresses from `--servers` or the environment, if any. Raises ConfigError."""
    from distinv.discovery.environment import default_servers

    if options.servers is None:
        return default_servers(options.discovery, config_of(options).network)
    return [part.strip() for part in options.servers.split(",") if part.strip()]


def uses_only_a_list(options: argparse.Namespace) -> bool:
    """Return whether servers are listed, and no discovery looks for others."""
    return bool(servers_of(options)) and options.discovery in (None, "static")


def require_extra(extra: str, *modules: str) -> None:
    """Raise ConfigError if any module of an optional extra is not installed."""
    try:
        for module in modules:
            import_module(module)
    except ImportError:
        raise ConfigError(
            f"missing optional dependencies: pip install 'distinv[{extra}]'"
        ) from None


def listen_address(text: str) -> tuple[str, int]:
    """Parse the HOST:PORT of an HTTP server. HOST defaults to loopback. Raises ConfigError."""
    from distinv.transport.addresses import split_address

    try:
        host, port = split_address(f":{text}" if text.isdecimal() else text)
    except ConfigError:
        port = None
    if port is None:
        raise ConfigError(
            f"invalid listen address {text!r}: expected HOST:PORT, such as 127.0.0.1:8080 or "
            "[::1]:8080"
        )
    return host or "127.0.0.1", port


def run_on[T](backend: str, main: Callable[[], Awaitable[T]], *, use_selector: bool = False) -> T:
    """Run `main` in a new event loop. Raises ConfigError if the backend is not installed.

    With `use_selector`, asyncio watches the sockets itself on Windows too. That loop is limited to
    512 sockets, and notices Ctrl-C only when a socket or a timer wakes it.
    """
    import anyio

    loop, backend_options = _LOOPS[backend]
    if backend != "asyncio" and find_spec(backend) is None:
        raise ConfigError(f"{backend} is not installed: pip install 'distinv[{backend}]'")
    if use_selector and backend == "asyncio" and not platforms.DEFAULT_LOOP_WATCHES_SOCKETS:
        from asyncio import SelectorEventLoop

        backend_options = {"loop_factory": SelectorEventLoop}
    try:
        return anyio.run(main, backend=loop, backend_options=backend_options)
    except BaseExceptionGroup as several:  # Trio's task groups wrap KeyboardInterrupt.
        if several.subgroup(KeyboardInterrupt) is None:
            raise
        raise KeyboardInterrupt from None


@asynccontextmanager
async def background_tasks() -> AsyncIterator[TaskGroup]:
    """Open a task group that is cancelled when the block exits.

    If the block raises an exception, it is not wrapped in an exception group. This keeps the error
    message to one line.
    """
    import anyio

    failure = None
    async with anyio.create_task_group() as group:
        try:
            yield group
        except Exception as error:
            failure = error
        group.cancel_scope.cancel()
    if failure is not None:
        raise failure


def secret_of(options: argparse.Namespace) -> bytes | Credential | None:
    from distinv.wire.key_file import KEY_VARIABLE, load_secret

    return load_secret(os.environ.get(KEY_VARIABLE) if options.key is None else options.key)


def make_client(
    options: argparse.Namespace, key: bytes | Credential | None, cluster: str | None = None
) -> InventoryClient:
    """Create a client from the options, with the given key or credential."""
    from distinv.client.client import InventoryClient
    from distinv.credentials import Credential
    from distinv.plugins.references import load_choice

    return InventoryClient(
        cluster or options.cluster,
        name=options.actor or (None if isinstance(key, Credential) else login_name()),
        key=key,
        insecure=options.insecure,
        servers=servers_of(options),
        discovery=load_choice("discovery", options.discovery),
        timeout=options.timeout,
        transport=client_transport_of(options),
        config=config_of(options),
        tracer=getattr(options, "tracer", None),
    )
