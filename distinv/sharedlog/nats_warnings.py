"""Detect NATS JetStream settings that could lose acknowledged records."""

import asyncio
import json
from collections.abc import Iterator, Sequence
from http.client import HTTPException
from typing import Any, NamedTuple
from urllib.request import ProxyHandler, build_opener

from distinv.sharedlog.api import LossRisk

_MONITOR_S = 1.0
"""Timeout for a monitoring port, kept short because a server waits for it on every reconnect."""
_RISK = "a power failure can lose acknowledged records"


def stream_warnings(config: dict[str, Any], *, blobs: bool) -> Iterator[str]:
    stream = f"the NATS stream {config['name']}"
    if config["num_replicas"] < 3:
        yield (
            f"{stream} has only {config['num_replicas']} of the 3 replicas needed to survive the "
            "loss of a server; use a NATS cluster and run `nats stream edit --replicas 3`"
        )
    if config["storage"] != "file":
        yield LossRisk(
            f"{stream} is stored in memory and would be lost on restart; use file storage"
        )
    if config.get("persist_mode") == "async":
        yield LossRisk(
            f"{stream} acknowledges messages before writing them; use the default persist_mode"
        )
    if config["retention"] != "limits":
        yield LossRisk(
            f"{stream} discards messages once they are read; use the retention policy 'limits'"
        )
    # The blob stream keeps one message per subject on purpose, because blobs are written once.
    limits = ["max_age"] if blobs else ["max_age", "max_msgs_per_subject"]
    # With the policy "new", a full stream rejects new messages and loses no old ones.
    if config["discard"] != "new":
        limits += ["max_msgs", "max_bytes"]
    for limit in limits:
        if config.get(limit, 0) > 0:
            yield LossRisk(f"{stream} discards messages because of {limit}; remove this limit")


class _Node(NamedTuple):
    """The answer of a monitoring port."""

    server_id: str
    has_jetstream: bool
    syncs_always: bool
    cluster_size: int
    """Number of the cluster's JetStream nodes, including those that are down."""


async def sync_warnings(monitors: Sequence[str], host_count: int, connected_id: str) -> list[str]:
    """Return the risks of `sync_interval`, which NATS exposes only on each node's monitoring port.

    Args:
        monitors: URLs of the monitoring ports.
        host_count: Number of hosts in the log's URL.
        connected_id: Server id of the node that the log is connected to.
    """
    answers = await asyncio.gather(*map(_ask, monitors))
    risks = []
    for monitor, node in zip(monitors, answers):
        if node is None:
            risks.append(
                f"cannot check the NATS sync_interval at {monitor}, which does not answer. Unless "
                f"it is 'always', {_RISK}. Start that node, or correct the URL's option monitor"
            )
        elif node.has_jetstream and not node.syncs_always:
            risks.append(
                f"NATS at {monitor} does not sync every write, so {_RISK}; set sync_interval to "
                "'always'"
            )
    nodes = [node for node in answers if node is not None]
    # A silent port already has its warning, and may belong to the node that seems to be missing.
    if len(nodes) == len(monitors) and not _are_all_nodes(nodes, host_count, connected_id):
        risks.append(
            f"cannot check the NATS sync_interval of every node. With the default value, {_RISK}. "
            "Set sync_interval to 'always', and list the monitoring port of each node in the URL, "
            "as in ?monitor=http://n1:8222,http://n2:8222,http://n3:8222"
        )
    return [LossRisk(risk) for risk in risks]


def _are_all_nodes(nodes: Sequence[_Node], host_count: int, connected_id: str) -> bool:
    """Return whether the answers cover the log's cluster. Two URLs may lead to the same node."""
    ids = {node.server_id for node in nodes}
    if connected_id not in ids or len(ids) < host_count:
        return False
    storing = {node.server_id for node in nodes if node.has_jetstream}
    return len(storing) >= max(node.cluster_size for node in nodes)


async def _ask(monitor: str) -> _Node | None:
    def fetch() -> _Node:
        opener = build_opener(ProxyHandler({}))
        with opener.open(f"{monitor.rstrip('/')}/varz", timeout=_MONITOR_S) as response:
            report = json.loads(response.read(1 << 20))
        jetstream = report["jetstream"]
        return _Node(
            server_id=str(report["server_id"]),
            has_jetstream="config" in jetstream,
            syncs_always=bool(jetstream.get("config", {}).get("sync_always")),
            cluster_size=int(jetstream.get("meta", {}).get("cluster_size", 1)),
        )

    try:
        return await asyncio.wait_for(asyncio.to_thread(fetch), _MONITOR_S)
    except OSError, HTTPException, ValueError, LookupError, TypeError, AttributeError:
        return None
