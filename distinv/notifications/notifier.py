"""Check the cluster each minute. Every server with `--notify` does so, but only one sends."""

import logging
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import anyio
from msgspec import DecodeError, json

from distinv._util.concurrency.own_thread import run_in_own_thread
from distinv._util.disk.durable import replacement
from distinv._util.disk.paths import state_folder
from distinv.client.client import InventoryClient
from distinv.credentials import make_claims
from distinv.errors import DistinvError, StorageError
from distinv.notifications import stock, troubles
from distinv.notifications.delivery import Notification, deliver
from distinv.runtime.cluster import Cluster, current_key
from distinv.storage.lock import lock_directory
from distinv.wire.keyring import make_credential
from distinv.wire.messages import StatusReply
from distinv.woocommerce import state as links

LOGGER = logging.getLogger("distinv")
_CHECK_S = 60
_STOCK_CHECK_S = 300
_STOCK_PAUSE_S = 3600
_TAKEOVER_S = 150
_OUTBOX_MAX = 100
_CLIENT_PREFIX = "serve-notify-"


class Notifier:
    def __init__(self, cluster: Cluster, file: Path, data_dir: Path) -> None:
        self._cluster = cluster
        self._file = file
        self._state_file = data_dir / "notifications.json"
        self._outbox: list[Notification] = []
        self._troubles: dict[str, troubles.Trouble] = {}
        with suppress(OSError, DecodeError):
            saved = tuple[list[Notification], dict[str, troubles.Trouble]]
            self._outbox, self._troubles = json.decode(self._state_file.read_bytes(), type=saved)
        self._reported_stock: set[object] = set()
        self._stock_due = anyio.current_time() + _STOCK_CHECK_S
        self._lock: object = None

    async def run(self, **settings: Any) -> None:
        while True:
            try:
                name = f"{_CLIENT_PREFIX}{self._cluster.node_id:016x}"
                key = current_key(self._cluster)
                reader = make_credential(key, make_claims(name, "read")) if key else None
                async with InventoryClient(self._cluster.name, key=reader, **settings) as client:
                    await self._check(client, name)
                await run_in_own_thread(self._deliver, "distinv-notify")
            except Exception as error:  # Not even a bug may stop the server, or log a secret.
                is_safe = isinstance(error, DistinvError | OSError)
                LOGGER.error("cannot notify: %s", error if is_safe else type(error))
            await anyio.sleep(_CHECK_S)

    async def _check(self, client: InventoryClient, name: str) -> None:
        own = self._cluster.status()
        if not own.cluster_id:
            return  # The cluster has yet to be created.
        replies = [own]
        found = {}
        try:
            replies += await client.status(digest=False)
            await client.list_items(limit=1)
            await client.check_commits()
        except DistinvError:
            found["commit"] = troubles.Trouble("the cluster cannot commit. Run `distinv doctor`")
        found |= troubles.of_servers(own, replies)
        folders = self._state_file.parent, links.default_folder()
        for key, text in links.troubles(own.cluster_name, own.cluster_id, folders):
            found[key] = troubles.Trouble(text, is_own=True)
        is_sender = self._is_sender(own, replies, name)
        troubles.age(self._troubles, found, own)
        self._add("status", troubles.take_news(self._troubles, is_sender=is_sender))
        if not is_sender:
            self._reported_stock = set()  # The stock can recover and run low again meanwhile.
        elif anyio.current_time() >= self._stock_due:
            with suppress(DistinvError):  # The next check tries again.
                lines, self._reported_stock = await stock.news(client, self._reported_stock)
                self._add("stock", lines)
                pause_s = _STOCK_PAUSE_S if lines else _STOCK_CHECK_S
                self._stock_due = anyio.current_time() + pause_s

    def _is_sender(self, own: StatusReply, replies: list[StatusReply], name: str) -> bool:
        """Choose the first notifier among the recent users of the key. This needs no quorum."""
        if own.keys:
            users = [user for reply in replies for key in reply.keys for user in key.users]
            active = [user.name for user in users if user.silent_s < _TAKEOVER_S]
            return all(name <= other for other in active if other.startswith(_CLIENT_PREFIX))
        # Without a key, clients have no names, but the servers normally share a machine.
        folder = state_folder() / "notify" / f"{own.cluster_id:016x}"
        try:
            folder.mkdir(parents=True, exist_ok=True)
            self._lock = self._lock or lock_directory(folder)
        except (OSError, StorageError) as error:
            return not isinstance(error.__cause__, BlockingIOError)
        return True

    def _add(self, topic: str, lines: list[str]) -> None:
        if lines:
            body = "\n".join([time.strftime("%Y-%m-%d %H:%M %Z"), *lines])
            self._outbox.append(Notification(f"distinv {self._cluster.name}: {topic}", body))
            del self._outbox[:-_OUTBOX_MAX]

    def _deliver(self) -> None:
        # A full disk must not stop the message about it.
        with suppress(OSError), replacement(self._state_file, name="notifications.new") as new:
            new.write_bytes(json.encode([self._outbox, self._troubles]))
        results = deliver(self._file, self._outbox)
        if failed := [recipient for recipient, is_sent in results.items() if not is_sent]:
            LOGGER.warning("cannot notify %s; retrying in a minute", ", ".join(failed))
        else:
            self._outbox.clear()
