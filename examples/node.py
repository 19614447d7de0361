"""One server of a cluster. Start three, each in its own terminal, and stop them with Ctrl-C.

    python node.py sandbox-1
    python node.py sandbox-2
    python node.py sandbox-3

The servers find each other without configuration. To use several machines, create a key with
`distinv keygen` and set DISTINV_KEY to its path. To swap the election, add `--election ring`, or
name your own class, as in `--election plugins/lowest_id_election.py:LowestId`.
To watch an election, end the leader with `kill -9`; after Ctrl-C, it picks its own successor.
"""

import argparse
import logging
import os
import signal
import sys
from importlib.util import find_spec

import anyio

from distinv import Cluster, DistinvError
from distinv.plugins.references import load_choice

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")


async def stop_on_signal(cluster: Cluster) -> None:
    with anyio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        async for _ in signals:
            await cluster.stop()  # A leader transfers its leadership first.


async def main(data_dir: str, expect: int, choice: str | None) -> None:
    election = load_choice("election", choice)  # This imports file.py:Class or module:Class.
    cluster = Cluster(CLUSTER, data_dir=data_dir, expect=expect, election=election)
    async with cluster, anyio.create_task_group() as tasks:
        if sys.platform != "win32":  # On Windows, Ctrl-C raises KeyboardInterrupt instead.
            tasks.start_soon(stop_on_signal, cluster)
        await cluster.serve()
        tasks.cancel_scope.cancel()  # Otherwise `stop_on_signal` would wait forever.


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Run one server of a cluster.")
    parser.add_argument("data_dir", help="directory for this server's data")
    parser.add_argument("--expect", type=int, default=3, help="servers in a new cluster")
    parser.add_argument("--election", help="such as ring, or file.py:Class")
    parser.add_argument("--backend", choices=("asyncio", "trio"), default="asyncio")
    options = parser.parse_args()
    if find_spec(options.backend) is None:
        sys.exit("trio is not installed: pip install 'distinv[trio]'")
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    logging.getLogger("distinv").setLevel(logging.DEBUG)  # Shows the messages of each election.
    try:
        anyio.run(main, options.data_dir, options.expect, options.election, backend=options.backend)
    except* KeyboardInterrupt:
        sys.exit(130)
    except* DistinvError as errors:
        sys.exit(str(errors.exceptions[0]))
