"""Options that several commands share, and what they mean."""

from __future__ import annotations

import argparse
import getpass
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar, cast

from distinv.errors import ConfigError, OutcomeUnknown

if TYPE_CHECKING:
    from anyio.abc import TaskGroup

    from distinv.client.client import InventoryClient
    from distinv.config import Config
    from distinv.credentials import Credential
    from distinv.partitions.client import PartitionedClient

    Commands: TypeAlias = argparse._SubParsersAction[argparse.ArgumentParser]
else:
    Commands = Any

T = TypeVar("T")

CLUSTER_VARIABLE = "DISTINV_CLUSTER"

_LOOPS: dict[str, tuple[str, dict[str, Any]]] = {
    "asyncio": ("asyncio", {}),
    "trio": ("trio", {}),
    "uvloop": ("asyncio", {"use_uvloop": True}),
}
"""What `--backend` names: anyio's backend and its options."""


def add_network(parser: argparse.ArgumentParser) -> None:
    """Which cluster, and how to reach it: the same for servers and clients."""
    group = parser.add_argument_group("network")
    default = os.environ.get(CLUSTER_VARIABLE)
    group.add_argument(
        "--cluster",
        metavar="NAME",
        default=default,
        required=default is None,
        help=f"the cluster's name (or the environment's {CLUSTER_VARIABLE})",
    )
    group.add_argument(
        "--key",
        metavar="FILE",
        help="the cluster key (`distinv keygen`), or for a client a credential (`distinv "
        "credential`); or the environment's DISTINV_KEY",
    )
    group.add_argument(
        "--insecure",
        action="store_true",
        help="leave this machine without a key: anybody on the network can change the stock",
    )
    group.add_argument(
        "--servers",
        metavar="HOST:PORT,…",
        help="where servers are, instead of looking for them",
    )
    group.add_argument(
        "--discovery",
        metavar="NAME[:ARGUMENT]",
        help="how servers are found: beacon, static with --servers, dns:NAME, or a plugin",
    )
    group.add_argument(
        "--beacon-port", metavar="PORT", type=port, help="where servers are looked for (4746)"
    )
    group.add_argument(
        "--loss",
        metavar="P",
        type=probability,
        default=0.0,
        help="drop each datagram sent with this probability, to see what happens",
    )
    group.add_argument("--seed", metavar="N", type=whole, help="makes --loss reproducible")
    add_backend(group)


def add_backend(parser: argparse._ActionsContainer) -> None:
    parser.add_argument(
        "--backend", choices=tuple(_LOOPS), default="asyncio", help="the event loop (asyncio)"
    )


def add_json(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print one JSON object, at the end")


def add_client(parser: argparse.ArgumentParser) -> None:
    """What every command that asks a cluster takes."""
    add_json(parser)
    parser.add_argument(
        "--timeout", metavar="SECONDS", type=positive, help="how long to wait for an answer (10)"
    )
    parser.add_argument("--actor", metavar="NAME", help="who you are, for the ledger (your login)")
    add_network(parser)


def add_partitions(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--partitions",
        metavar="N",
        type=in_words("a whole number from 1 to 64", int, lambda number: 1 <= number <= 64),
        help="the inventory is split over the clusters NAME-1 to NAME-N",
    )


def _user() -> str | None:
    try:
        return getpass.getuser()
    except (KeyError, OSError, ImportError):  # a container's user may have no name
        return None


def in_words(
    words: str, convert: Callable[[str], T], good: Callable[[T], bool] = lambda _: True
) -> Callable[[str], T]:
    """A conversion for argparse that says in `words` what it takes."""

    def convert_or_say(text: str) -> T:
        try:
            value = convert(text)
        except ValueError:
            pass
        else:
            if good(value):
                return value
        raise argparse.ArgumentTypeError(f"{text!r} is not {words}")

    return convert_or_say


whole = in_words("a whole number", int)
port = in_words("a port, 1 to 65535", int, lambda number: 0 < number < 65_536)
count = in_words("a whole number of at least 1", int, lambda number: number >= 1)
row_count = in_words("a whole number of at least 0", int, lambda number: number >= 0)
probability = in_words("a number of at least 0, below 1", float, lambda share: 0 <= share < 1)
positive = in_words("a number above 0, below a million", float, lambda each: 0 < each < 1e6)

_SECONDS = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


def _seconds(text: str) -> float:
    unit = _SECONDS.get(text[-1:])
    return float(text) if unit is None else float(text[:-1]) * unit


duration = in_words("a time: give seconds, or such as 15m, 2h, 7d", _seconds, lambda each: each > 0)


def config_of(options: argparse.Namespace) -> Config:
    """The default configuration with the options' ports and faults."""
    from attrs import evolve

    from distinv.config import FaultSettings, lan

    config = lan()
    network = evolve(config.network, faults=FaultSettings(loss=options.loss, seed=options.seed))
    if options.beacon_port is not None:
        network = evolve(network, beacon_port=options.beacon_port)
    return evolve(config, network=network)


def transport_of(options: argparse.Namespace) -> str:
    """The faulty transport is a plugin like any other."""
    from distinv.transport.faulty import STEERING_VARIABLE

    return "faulty" if options.loss or os.environ.get(STEERING_VARIABLE) else "udp"


def servers_of(options: argparse.Namespace) -> list[str] | None:
    if options.servers is None:
        return None
    return [part.strip() for part in options.servers.split(",") if part.strip()]


def require_extra(extra: str, *modules: str) -> None:
    """Raises ConfigError when one of the modules of this extra is not installed."""
    try:
        for module in modules:
            import_module(module)
    except ImportError:
        raise ConfigError(f"this needs more packages: pip install 'distinv[{extra}]'") from None


def listen_address(text: str) -> tuple[str, int]:
    """HOST:PORT of an HTTP server; without a host on loopback. Raises ConfigError."""
    host, _, number = text.rpartition(":")
    if not number.isdecimal() or len(number) > 5 or int(number) > 65_535:
        raise ConfigError(f"{text!r} is no place to listen: give HOST:PORT")
    return host or "127.0.0.1", int(number)


def run_on(backend: str, main: Callable[[], Awaitable[T]]) -> T:
    """Run an event loop. Raises ConfigError when it is an extra and not installed."""
    import anyio

    loop, backend_options = _LOOPS[backend]
    if backend != "asyncio" and find_spec(backend) is None:
        raise ConfigError(f"{backend} is not installed: pip install 'distinv[{backend}]'")
    try:
        return anyio.run(main, backend=loop, backend_options=backend_options)
    except BaseExceptionGroup as several:  # trio's task groups wrap it
        if several.subgroup(KeyboardInterrupt) is None:
            raise
        raise KeyboardInterrupt from None


@asynccontextmanager
async def background_tasks() -> AsyncIterator[TaskGroup]:
    """A task group that is cancelled when its block ends.

    An error of the block is raised as it is: an exception group would not make one clear line.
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


def with_client(options: argparse.Namespace, work: Callable[[InventoryClient], Awaitable[T]]) -> T:
    """Find the cluster, do `work`, and close the client."""
    if getattr(options, "partitions", None) is not None:
        # Commands that take the option use only the methods that both clients have.
        return with_partitions(options, lambda client: work(cast("InventoryClient", client)))
    return run_on(options.backend, partial(_with_client, options, work))


async def _with_client(
    options: argparse.Namespace, work: Callable[[InventoryClient], Awaitable[T]]
) -> T:
    from distinv.api.backend import backend_of
    from distinv.cli.other_clusters import naming_others  # it uses this module

    client = make_client(options, secret_of(options))
    try:
        async with client:
            return await naming_others(options, lambda: work(client))
    finally:
        if (driver := backend_of(client).driver) is not None:
            options.left = driver.left


def with_partitions(
    options: argparse.Namespace, work: Callable[[PartitionedClient], Awaitable[T]]
) -> T:
    """As `with_client`, for an inventory that is split over several clusters."""
    from distinv.partitions.client import PartitionedClient

    key = secret_of(options)
    names = [f"{options.cluster}-{number}" for number in range(1, options.partitions + 1)]
    if hasattr(options, "reason"):  # it may change something: see `add_about`
        options.left = OutcomeUnknown(
            "The command may have been applied, or a part of it. Send it again if it has an "
            "idempotency key; else run `distinv resolve --all` and look at the ledger.",
            idempotency_key=options.idempotency_key,
        )

    async def main() -> T:
        async with PartitionedClient([make_client(options, key, name) for name in names]) as client:
            return await work(client)

    return run_on(options.backend, main)


def secret_of(options: argparse.Namespace) -> bytes | Credential | None:
    from distinv.credentials.key_file import KEY_VARIABLE, load_secret

    return load_secret(os.environ.get(KEY_VARIABLE) if options.key is None else options.key)


def make_client(
    options: argparse.Namespace, key: bytes | Credential | None, cluster: str | None = None
) -> InventoryClient:
    """A client as the options say, with this key or credential."""
    from distinv.client.client import InventoryClient
    from distinv.credentials import Credential

    return InventoryClient(
        cluster or options.cluster,
        name=options.actor or (None if isinstance(key, Credential) else _user()),
        key=key,
        insecure=options.insecure,
        servers=servers_of(options),
        discovery=options.discovery,
        timeout=options.timeout,
        transport=transport_of(options),
        config=config_of(options),
        tracer=getattr(options, "tracer", None),
    )
