"""A server that can report its digest when it stops.

Run each command in a separate terminal. The three servers discover each other automatically::

    python examples/scenarios/server.py scenario scenario-1
    python examples/scenarios/server.py scenario scenario-2
    python examples/scenarios/server.py scenario scenario-3

On Ctrl-C, a server transfers leadership if it is the leader, then stops. `order_desk.py` is a
matching client.

With `--json`, the server prints a JSON report after it stops. Exit status: 0 after a clean stop, 1
on failure, 2 for a usage error.
"""

import argparse
import json
import logging
import signal
import sys
from pathlib import Path

import anyio

from distinv import Cluster, InventoryStore
from distinv.errors import ConfigError, DistinvError, PluginError, StorageError


async def serve(options: argparse.Namespace) -> None:
    """Run the server until SIGINT or SIGTERM. Raise StorageError if the disk fails."""
    failure = None
    cluster = Cluster(
        options.cluster,
        data_dir=options.data,
        expect=options.expect,
        election=options.election,
        key=options.key,
    )
    async with cluster, anyio.create_task_group() as group:
        group.start_soon(stop_on_signal, cluster)
        try:
            await cluster.serve()
        except StorageError as error:
            failure = error
        group.cancel_scope.cancel()
    if failure is not None:
        raise failure


async def stop_on_signal(cluster: Cluster) -> None:
    with anyio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        async for _ in signals:
            await cluster.stop()


def report(data: Path) -> dict[str, object]:
    """Return a report on the store of the stopped server."""
    with InventoryStore(data / "store.sqlite3") as store:
        digest = store.digest()
    server = {"name": data.resolve().name, "seq": digest.seq, "digest": digest.value}
    return {"verdict": "ok", "digest": digest.value, "servers": [server]}


def main() -> int:
    parser = argparse.ArgumentParser(description="Run one server of a cluster.")
    parser.add_argument("cluster", help="cluster name")
    parser.add_argument("data", type=Path, help="data directory")
    parser.add_argument(
        "--expect",
        metavar="N",
        type=int,
        default=3,
        help="servers needed to bootstrap the cluster (default: 3)",
    )
    parser.add_argument(
        "--election",
        metavar="NAME",
        default="bully",
        help="election algorithm, such as bully or ring (default: bully)",
    )
    parser.add_argument("--key", metavar="FILE", help="cluster key file from `distinv keygen`")
    parser.add_argument("--backend", choices=("asyncio", "trio"), default="asyncio")
    parser.add_argument("--json", action="store_true", help="print a JSON report at the end")
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)-7s %(message)s")
    try:
        anyio.run(serve, options, backend=options.backend)
    except DistinvError as error:
        print(f"server: {error}", file=sys.stderr)
        return 2 if isinstance(error, ConfigError | PluginError) else 1
    if options.json:
        print(json.dumps(report(options.data)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
