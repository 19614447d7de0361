"""Real servers and clients of 1.1 and 2.0, which no longer connect, and their stored data."""

import sys
from contextlib import AsyncExitStack, closing
from pathlib import Path

import anyio
import pytest
from released import LATER_RELEASES, RELEASES, extract

from distinv import InventoryClient, VersionMismatch, new_key
from distinv.credentials import make_claims
from distinv.errors import IdempotencyKeyReused
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_reader
from distinv.runtime.snapshots import STORE_FILE
from distinv.testing.log_services import is_installed, log_service
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.wire.keyring import make_credential
from distinv.wire.versions import NEWEST_PROTOCOL, OLDEST_ON_NETWORK

pytestmark = [pytest.mark.slow, pytest.mark.anyio]

RETIRED = {9: LATER_RELEASES["1.1"], 10: RELEASES[10]}
"""The last release with each protocol."""

LAUNCHER = """
import os, runpy, sys
link = sys.argv[sys.argv.index("--data") + 1] + ".release"
if os.path.exists(link):
    sys.path.insert(0, link)
if os.path.realpath(link).endswith("{release_1_1}"):
    sys.argv.remove("--no-backups")  # That release lacks the option.
runpy.run_module("distinv", run_name="__main__")
""".format(release_1_1=LATER_RELEASES["1.1"])
"""Runs the release that a link beside the data directory points to, or else this code."""

SELLER = """
import sys
from distinv import DistinvError
from distinv.credentials import make_claims
from distinv.sync import InventoryClient
from distinv.wire.keyring import make_credential

cluster, addresses, key, receipt = sys.argv[1:]
settings = {"servers": addresses.split(), "timeout": 10 if receipt == "refused" else 60}
if key:
    settings["key"] = make_credential(bytes.fromhex(key), make_claims("till-1", "till"))
try:
    with InventoryClient(cluster, **settings) as till:
        print(till.ship({"MUG": 1}, idempotency_key=receipt).levels[0].on_hand)
except DistinvError as error:
    print(type(error).__name__, error)
"""

STOCKER = """
import sys
from distinv.sync import InventoryClient

cluster, addresses, key = sys.argv[1:]
key = bytes.fromhex(key) or None
with InventoryClient(cluster, servers=addresses.split(), key=key, timeout=60) as office:
    office.put_item("MUG")
    office.receive({"MUG": 10})
"""


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
def release_2_0(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return extract(RELEASES[10], tmp_path_factory)


@pytest.fixture
def release_3_0(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return extract(RELEASES[11], tmp_path_factory)


class Shop(ServerProcesses):
    """Servers that each run a release of their own."""

    def __init__(self, releases: list[Path | None], directory: Path, **settings) -> None:
        program = ("-P", "-c", LAUNCHER)
        super().__init__(len(releases), directory=directory, program=program, **settings)
        for number, release in enumerate(releases, 1):
            self.install(f"server-{number}", release)

    def install(self, server: str, release: Path | None) -> None:
        """Choose the release for a server's next start. None is the current one."""
        link = self.directory / f"{server}.release"
        link.unlink(missing_ok=True)
        if release is not None:
            link.symlink_to(release)

    async def restart(self, server: ServerProcess, release: Path | None) -> None:
        await server.stop()
        self.install(server.name, release)
        await server.start()

    @property
    def addresses(self) -> list[str]:
        return [str(server.place.bind) for server in self.servers]

    async def run(
        self, release: Path, script: str, *arguments: str, at: ServerProcess | None = None
    ) -> str:
        """Run a client of a release, which is given all servers or one. Return its output."""
        addresses = " ".join(self.addresses) if at is None else str(at.place.bind)
        key = (self.key or b"").hex()
        command = [sys.executable, "-P", "-c", script, self.cluster, addresses, key, *arguments]
        with anyio.fail_after(120):
            client = await anyio.run_process(command, env={"PYTHONPATH": str(release)}, check=False)
        assert client.returncode == 0, client.stderr.decode()
        return client.stdout.decode().strip()

    def till(self, name: str) -> InventoryClient:
        """Return a current client, with a credential if the cluster has a key."""
        key = self.key and make_credential(self.key, make_claims(name, "till"))
        return InventoryClient(
            self.cluster, name=name, key=key, servers=self.addresses, config=self.config, timeout=60
        )

    def stored_protocols(self) -> set[int]:
        protocols = set()
        for server in self.servers:
            with closing(open_reader(server.data_dir / STORE_FILE)) as connection:
                protocols.add(read_state(connection).protocol)
        return protocols


@pytest.mark.parametrize("log", [None, "postgresql"])
@pytest.mark.parametrize("has_next", [False, True], ids=["alone", "half-upgraded"])
@pytest.mark.parametrize("has_key", [False, True], ids=["open", "credentials"])
@pytest.mark.parametrize("protocol", RETIRED)
async def test_cluster_at_a_retired_protocol_keeps_selling_after_all_servers_upgrade_at_once(
    protocol: int,
    has_key: bool,
    has_next: bool,
    log: str | None,
    release_3_0: Path,
    tmp_path_factory,
    tmp_path,
) -> None:
    old_release = extract(RETIRED[protocol], tmp_path_factory)
    next_release = extract(RELEASES[protocol + 1], tmp_path_factory)
    if log and not is_installed(log):
        pytest.skip(f"{log} is not installed")
    async with AsyncExitStack() as stack:
        url = (await stack.enter_async_context(log_service(log, nodes=1))).url if log else None
        shop = Shop([old_release] * 3, tmp_path, key=new_key() if has_key else None, log=url)
        await stack.enter_async_context(shop)
        await shop.run(old_release, STOCKER)
        if has_next:  # The remaining old server keeps the cluster at its protocol.
            for server in shop.servers[1:]:
                await shop.restart(server, next_release)
        seller = next_release if has_next else old_release
        assert await shop.run(seller, SELLER, "1001", at=shop.servers[1]) == "9"
        await shop.stop()
        assert shop.stored_protocols() == {protocol}

        for server in shop.servers:
            shop.install(server.name, None)
            server.launch()
        await shop.wait_ready()
        async with shop.till("till-1") as first, shop.till("till-2") as second:
            assert (await first.ship({"MUG": 1}, idempotency_key="1001")).replayed
            assert (await first.ship({"MUG": 1}, idempotency_key="1002")).levels[0].on_hand == 8
            if has_key:
                with pytest.raises(IdempotencyKeyReused):
                    await second.ship({"MUG": 1}, idempotency_key="1002")
        assert await shop.run(release_3_0, SELLER, "1003") == "7"
        statuses = await shop.wait_converged()
        assert len(statuses) == 3
        assert len({status.state_digest for status in statuses}) == 1
        await shop.stop()
        assert min(shop.stored_protocols()) >= OLDEST_ON_NETWORK


async def test_client_of_2_0_gets_a_version_mismatch(release_2_0: Path, tmp_path: Path) -> None:
    async with Shop([None], tmp_path) as shop:
        printed = await shop.run(release_2_0, SELLER, "refused")
    assert printed.startswith("VersionMismatch")
    assert f"the peer supports protocol versions 11 to {NEWEST_PROTOCOL}" in printed


async def test_server_of_2_0_gives_a_version_mismatch(release_2_0: Path, tmp_path: Path) -> None:
    async with Shop([release_2_0], tmp_path) as shop, shop.client(timeout=10) as client:
        with pytest.raises(VersionMismatch, match=r"10, but this process supports versions 11 to"):
            await client.put_item("MUG")
