"""Notifiers beside in-memory servers in virtual time, with a real mail server."""

from contextlib import asynccontextmanager
from datetime import date

import anyio
import pytest
from attrs import evolve
from support.mail_server import mail_server

from distinv import calls
from distinv.config import SECOND, lan
from distinv.notifications import notifier
from distinv.runtime import driver
from distinv.runtime.cluster import engine_of
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

KEY = bytes(range(32))
SPEED = 5
"""The notifier's periods are shortened by this factor, because virtual time costs CPU."""
OWNER = "owner@example.com"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
def mail(monkeypatch):
    async def run_on_loop(work, name):  # The virtual clock would race ahead of a thread.
        return work()

    monkeypatch.setattr(notifier, "run_in_own_thread", run_on_loop)
    for period in "_CHECK_S", "_STOCK_CHECK_S", "_STOCK_PAUSE_S", "_TAKEOVER_S":
        monkeypatch.setattr(notifier, period, getattr(notifier, period) / SPEED)
    with mail_server() as mailbox:
        yield mailbox


def calm():
    """Return settings with few heartbeats, so that an hour takes little CPU."""
    config = lan()
    timing = evolve(
        config.timing,
        heartbeat_us=SECOND,
        suspect_floor_us=3 * SECOND,
        watchdog_us=6 * SECOND,
        quorum_us=6 * SECOND,
        evict_after_us=config.timing.evict_after_us // SPEED,
    )
    return evolve(config, timing=timing)


class Shop:
    def __init__(self, cluster, group, folder):
        self.cluster = cluster
        self.group = group
        self.folder = folder
        self.scopes = {}
        self.servers = sorted(cluster.servers, key=lambda server: server.cluster.node_id)
        """With a key, the first one sends."""

    def notify(self, *servers):
        for server in servers:
            self.scopes[server.name] = anyio.CancelScope()
            self.group.start_soon(self._run, server)

    async def _run(self, server):
        data = self.folder / server.name
        data.mkdir(exist_ok=True)
        with self.scopes[server.name]:
            await notifier.Notifier(server.cluster, self.folder / "notify.txt", data).run(
                servers=[server.address],
                transport=self.cluster.network.open_transport,
                discovery=self.cluster.network.open_discovery,
                config=calm(),
                timeout=10 / SPEED,
            )

    async def kill(self, server):
        if server.name in self.scopes:
            self.scopes[server.name].cancel()
        await self.cluster.crash(server)

    async def revive(self, *servers):
        await self.cluster.start(*servers)
        self.notify(*servers)


@asynccontextmanager
async def open_shop(folder, mail, count=3, key=KEY, **settings):
    (folder / "notify.txt").write_text(mail.url)
    async with (
        MemoryCluster(count, config=calm(), key=key, **settings) as cluster,
        anyio.create_task_group() as group,
    ):
        yield Shop(cluster, group, folder)
        group.cancel_scope.cancel()


async def minutes(count):
    await anyio.sleep(60 * count / SPEED)


def report_backup_problem(server, text):
    engine_of(server.cluster).context.settings.backup_problem = lambda: text


@pytest.mark.parametrize("kind", ["key", "no key", "shared log"])
async def test_one_message_for_a_death_a_return_and_300_low_items(tmp_path, mail, kind):
    log = MemoryLogService(lambda: driver.calendar_us())
    settings = {"key": {}, "no key": {"key": None}, "shared log": {"log": log.open}}
    async with open_shop(tmp_path, mail, **settings[kind]) as shop:
        shop.notify(*shop.servers)
        await minutes(2)
        sender = shop.servers[0]
        await shop.kill(sender)
        await minutes(4.5)
        assert mail.take() == []
        await minutes(9)  # The cluster may forget the server meanwhile.
        assert mail.take() == [[f"Trouble: the server {sender.name} is down"]]
        await shop.revive(sender)
        await minutes(4)
        assert mail.take() == [[f"No longer true: the server {sender.name} is down"]]

        async with shop.cluster.client() as client:
            assert (await client.cluster()).seq == 0, "the checks have changed the ledger"
            await run_low(client, 300)
        await minutes(12)
        [lines] = mail.take()
        assert lines[:3] == ["", "To reorder (100 of 300):", "- S000: order 1 each"]


async def run_low(client, count):
    skus = [f"S{number:03}" for number in range(count)]
    await client.execute([calls.put_item(sku) for sku in skus])
    await client.receive(dict.fromkeys(skus, 5))
    await client.execute([calls.set_reorder_point(sku, 4) for sku in skus])
    await client.ship(dict.fromkeys(skus, 1))


async def test_only_notifier_reports_a_lost_majority(tmp_path, mail):
    async with open_shop(tmp_path, mail) as shop:
        survivor = (await shop.cluster.followers())[0]
        shop.notify(survivor)
        await minutes(1)
        for server in shop.servers:
            if server is not survivor:
                await shop.kill(server)
        await minutes(10)
        commit, down = mail.take()
        assert commit == ["Trouble: the cluster cannot commit. Run `distinv doctor`"]
        assert len(down) == 2


async def test_trouble_with_changing_text_is_sent_once_and_its_end_survives_the_sender(
    tmp_path, mail
):
    async with open_shop(tmp_path, mail) as shop:
        sender, second, failing = shop.servers
        shop.notify(sender, second)
        for attempt in range(4):
            report_backup_problem(failing, f"attempt {attempt} has failed")
            await minutes(1)
        assert len(mail.take()) == 1
        await shop.kill(sender)
        report_backup_problem(failing, "")
        await minutes(4.5)
        assert mail.take() == [[f"No longer true: {failing.name}: attempt 3 has failed"]]


async def test_unsent_message_and_end_of_a_trouble_survive_a_restart(tmp_path, mail):
    async with open_shop(tmp_path, mail, count=1) as shop:
        [server] = shop.servers
        mail.refused.add(OWNER)
        report_backup_problem(server, "no disk")
        shop.notify(server)
        await minutes(3)
        await shop.kill(server)
        mail.refused.clear()
        await shop.revive(server)
        await minutes(3)
        assert mail.take() == [
            ["Trouble: server-0: no disk"],
            ["No longer true: server-0: no disk"],
        ]


async def test_server_that_does_not_send_still_reports_its_link(tmp_path, mail):
    async with open_shop(tmp_path, mail) as shop:
        shop.notify(*shop.servers)
        await minutes(1.5)
        (tmp_path / shop.servers[2].name / "woocommerce-0.json").write_text("damaged")
        await minutes(4)
        [[line]] = mail.take()
        assert line.startswith("Trouble: A link to WooCommerce cannot run")


async def test_stock_message_has_only_news_and_waits_an_hour(tmp_path, mail):
    async with open_shop(tmp_path, mail, count=1) as shop, shop.cluster.client() as client:
        await client.put_item("MUG", name="Blue mug")
        await client.put_item("TEA", name="Green tea", unit="kg", scale=3)
        await client.put_item("PEN")
        await client.receive({"MUG": 3, "TEA": 500})
        await client.set_reorder_point("MUG", 5, up_to=20)
        await client.set_reorder_point("TEA", 1000, location="main", up_to=2000)
        await client.ship({"PEN": 2}, happened=True)
        await client.expect({"PEN": 1}, reference="PO-7", due=date(2020, 1, 8))
        await client.expect({"PEN": 1}, reference="PO-8", due=date(2999, 1, 8))
        shop.notify(*shop.servers)
        await minutes(7)
        assert mail.messages[0]["Subject"] == "distinv shop: stock"
        [lines] = mail.take()
        assert [line for line in lines if line] == [
            "To reorder (2 of 2):",
            "- MUG Blue mug: order 17 each",
            "- TEA Green tea at main: order 1.500 kg",
            "Shortfalls (1 of 1):",
            "- PEN at main: 2 each short",
            "Overdue orders (1 of 1):",
            "- PO-7 for main: due on 2020-01-08",
        ]
        await client.ship({"MUG": 1, "TEA": 100})
        await client.set_reorder_point("TEA", 1000)
        await minutes(55)
        assert mail.take() == []
        await minutes(7)
        assert mail.take() == [["", "To reorder (1 of 1):", "- TEA Green tea: order 0.601 kg"]]
