"""The page's notices about backups, and its button that downloads one."""

import re
import shutil
from datetime import UTC, datetime, timedelta

import anyio
import pytest
from support.web.asgi_caller import Caller
from support.web.asgi_shop import KEY, AsgiShop, running_page

from distinv.backups.status import BackupStatus
from distinv.credentials import make_claims
from distinv.runtime.maintenance import download
from distinv.runtime.maintenance.stores import summarize
from distinv.testing import MemoryCluster
from distinv.web.page.stock import backups
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

BUTTON = "Download a backup"
NOW = datetime.now(UTC)
HEALTHY = {"folder": "/mnt/<b>", "last_at": NOW, "overdue_at": NOW + timedelta(days=1)}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def servers():
    return 1


@pytest.fixture
async def shop(servers):
    async with MemoryCluster(servers, key=KEY) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.receive({"MUG": 5})

        def open_client(key):
            return cluster.client(None, key=key)

        async with running_page(client, open_client=open_client) as (app, stock):
            yield AsgiShop(cluster, client, stock, app)


def report(shop, **fields):
    shop.app.state.read_backup_status = lambda: BackupStatus(**fields)


def notices(html):
    return re.findall(r'<a href="#backup">(.*?)</a>', html)


async def test_download_is_a_backup_of_the_current_stock(shop, tmp_path):
    response = await shop.post("/ui/backup")
    assert re.fullmatch(
        r'attachment; filename="[\w-]+-\d{4}-\d\d-\d\d-seq2\.backup"',
        response.headers["content-disposition"],
    )
    (tmp_path / "saved").write_bytes(response.body)
    assert summarize(tmp_path / "saved").digest == (await shop.client.digest()).value


@pytest.mark.parametrize(
    ("method", "headers", "status"),
    [
        ("GET", {"sec_fetch_site": "cross-site", "sec_fetch_mode": "navigate"}, 405),
        ("POST", {"sec_fetch_site": "cross-site", "sec_fetch_mode": "navigate"}, 403),
        ("POST", {"origin": "http://other.example"}, 403),
    ],
)
async def test_another_site_cannot_start_a_download(shop, monkeypatch, method, headers, status):
    monkeypatch.setattr(backups, "fetch_backup", pytest.fail)
    assert (await Caller(shop.app)(method, "/ui/backup", **headers)).status == status


@pytest.mark.parametrize(
    ("rights", "locations", "is_allowed"),
    [
        (["read", "operate"], (), True),
        ("office", (), False),
        (["read", "operate"], ["main"], False),
    ],
)
async def test_only_an_operator_gets_the_button_and_the_paths(shop, rights, locations, is_allowed):
    report(shop, **HEALTHY, problem="/mnt/<b>: the disk is too full")
    await shop.sign_in(make_credential(KEY, make_claims("kim", rights, locations=locations)))
    html = await shop.text("/")
    assert notices(html) == ["The daily backup has failed."]
    assert (BUTTON in html, "/mnt/&lt;b&gt;" in html) == (is_allowed, is_allowed)
    assert (await shop.post("/ui/backup")).status == (200 if is_allowed else 403)


async def test_only_one_download_is_prepared_at_a_time(shop, monkeypatch):
    started, may_finish = anyio.Event(), anyio.Event()
    fetch_backup = backups.fetch_backup

    async def fetch_slowly(client, path):
        started.set()
        await may_finish.wait()
        return await fetch_backup(client, path)

    monkeypatch.setattr(backups, "fetch_backup", fetch_slowly)
    async with anyio.create_task_group() as group:
        group.start_soon(shop.post, "/ui/backup")
        await started.wait()
        second = await shop.post("/ui/backup")
        may_finish.set()
    assert second.status == 429
    assert b"Another backup is being prepared" in second.body
    assert (await shop.post("/ui/backup")).status == 200


async def test_emptied_shop_gives_no_file_that_could_replace_a_good_one(shop):
    await shop.client.ship({"MUG": 5})
    await shop.client.delete_item("MUG")
    response = await shop.post("/ui/backup")
    assert response.status == 409
    assert b"nothing to back up" in response.body
    report(shop, folder="backups", has_other_cluster=True)
    assert "backups of an earlier one" in await shop.text("/")


async def test_download_does_not_fill_the_disk(shop, monkeypatch):
    usage = shutil.disk_usage(".")._replace(free=10**7)
    monkeypatch.setattr(download.shutil, "disk_usage", lambda path: usage)
    response = await shop.post("/ui/backup")
    assert response.status == 507
    assert b"10.0 are free" in response.body


@pytest.mark.parametrize(
    ("changes", "notice", "remark"),
    [
        ({}, None, "Last backup:"),
        ({"last_at": None}, None, "no backup yet"),
        ({"is_on_data_disk": True}, None, "same disk as the data"),
        ({"overdue_at": NOW}, "is overdue", "Last backup:"),
        ({"problem": "no disk"}, "has failed", "no disk"),
        ({"problem": "no disk", "is_disk_missing": True}, "has failed", ".distinv-backups"),
        ({"kept": 3}, None, "never deleted"),
        ({"kept": 3, "has_lost_history": True}, "may be wrong", "never deleted"),
    ],
)
async def test_only_urgent_news_stands_above_the_stock(shop, changes, notice, remark):
    report(shop, **HEALTHY | changes)
    html = await shop.text("/")
    assert remark in html
    assert [notice in text for text in notices(html)] == ([True] if notice else [])


async def test_open_page_learns_of_a_failure(shop):
    report(shop, **HEALTHY)
    version = (await shop.get("/")).headers["etag"]
    report(shop, **HEALTHY, problem="no disk")
    assert (await shop.get("/", if_none_match=version)).status == 200


@pytest.mark.parametrize("servers", [1, 3])
async def test_server_without_backups_says_so(shop, servers):
    html = await shop.text("/")  # The demo and `distinv web` report no status.
    assert BUTTON in html
    assert "takes no backups" not in html
    report(shop, folder="")
    html = await shop.text("/")
    assert "takes no backups" in html
    assert "--backups DIR" in html
