"""Detect NATS JetStream settings that could lose acknowledged records."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator, Sequence
from http.client import HTTPException
from typing import Any
from urllib.request import ProxyHandler, build_opener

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
        yield f"{stream} is stored in memory and would be lost on restart; use file storage"
    if config.get("persist_mode") == "async":
        yield f"{stream} acknowledges messages before writing them; use the default persist_mode"
    if config["retention"] != "limits":
        yield f"{stream} discards messages once they are read; use the retention policy 'limits'"
    # The blob stream keeps one message per subject on purpose, because blobs are written once.
    limits = ["max_age"] if blobs else ["max_age", "max_msgs_per_subject"]
    # With the policy "new", a full stream rejects new messages and loses no old ones.
    if config["discard"] != "new":
        limits += ["max_msgs", "max_bytes"]
    for limit in limits:
        if config.get(limit, 0) > 0:
            yield f"{stream} discards messages because of {limit}; remove this limit"


async def sync_warnings(monitors: Sequence[str]) -> list[str]:
    """Return warnings about `sync_interval`, which NATS exposes only on its monitoring port."""
    results = await asyncio.gather(*map(_syncs_always, monitors))
    if all(syncs is None for syncs in results):
        return [
            f"cannot check the NATS sync_interval setting. With the default value, {_RISK}. Set "
            "sync_interval to 'always'. To enable this check, add the monitoring ports to the "
            "URL, as in ?monitor=http://n1:8222"
        ]
    return [
        f"NATS at {monitor} does not sync every write, so {_RISK}; set sync_interval to 'always'"
        for monitor, syncs in zip(monitors, results)
        if syncs is False
    ]


async def _syncs_always(monitor: str) -> bool | None:
    def fetch() -> bool:
        opener = build_opener(ProxyHandler({}))
        with opener.open(f"{monitor.rstrip('/')}/varz", timeout=_MONITOR_S) as response:
            config = json.loads(response.read(1 << 20))["jetstream"]["config"]
        return bool(config.get("sync_always"))

    try:
        return await asyncio.wait_for(asyncio.to_thread(fetch), _MONITOR_S)
    except (OSError, HTTPException, ValueError, LookupError, TypeError, AttributeError):
        return None
