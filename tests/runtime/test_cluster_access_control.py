"""Credentials, revocations and key rotation, tested end to end."""

import asyncio
import subprocess
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from shutil import copytree

import anyio
import pytest
from anyio.abc import TaskStatus
from support.file_cluster import FileCluster, running
from support.polling import eventually

from distinv import (
    AnswerNeeded,
    Cluster,
    InvalidRequest,
    InventoryClient,
    OutcomeUnknown,
    PermissionDenied,
    new_key,
    testing,
)
from distinv.cli.main import main
from distinv.credentials import Credential, make_claims, write_credential
from distinv.errors import ConfigError, DistinvError, IdentityInUse
from distinv.runtime.maintenance.recovery import recover
from distinv.testing.processes import ServerProcesses
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted
from distinv.wire.key_file import key_print
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


KEY, NEW_KEY = bytes(range(32)), bytes(32)


def till(name: str = "till-7", may: str = "till", key: bytes = KEY) -> Credential:
    return make_credential(key, make_claims(name, may))


@pytest.mark.slow
async def test_till_credential_can_only_read_and_sell(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, key=KEY, bind="127.0.0.1")
    async with (
        running(*[shop.server(number) for number in range(3)]),
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=write_credential(till()).encode()) as seller,
    ):
        await boss.put_item("MUG")
        await boss.receive({"MUG": 10})
        await seller.purchase({"MUG": 2})
        assert (await seller.level("MUG")).on_hand == 8
        (_, sale) = (await boss.ledger()).items
        assert sale.actor == "till-7"
        denied: list[Callable[[], Awaitable[object]]] = [
            lambda: seller.receive({"MUG": 1}),
            lambda: seller.put_item("CUP"),
            lambda: seller.remove_server("node-0"),
            lambda: seller.transfer_leadership(),
            lambda: seller.revoke_credentials("boss"),
            lambda: seller.add_key(NEW_KEY),
        ]
        for attempt in denied:
            with pytest.raises(PermissionDenied):
                await attempt()
        claims = await seller.whoami()
        assert claims is not None
        assert claims.may_what == ("read", "sell")
        assert await boss.whoami() is None
        (key,) = (await boss.cluster()).keys
        assert "till-7" in key.clients
        assert not (await seller.cluster()).keys


@pytest.mark.slow
async def test_till_can_undo_imported_sales_but_no_other_import(tmp_path: Path) -> None:
    shop, path = FileCluster(tmp_path, key=KEY, bind="127.0.0.1"), tmp_path / "file.csv"
    async with (
        running(*[shop.server(number) for number in range(3)]),
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=write_credential(till()).encode()) as seller,
    ):
        await boss.put_item("MUG")
        path.write_text("reference,sku,quantity\n17,MUG,3\n")
        delivery = await boss.import_file(path, kind="receive")
        sale = await seller.import_file(path, kind="orders")
        path.write_text("reference,sku,quantity\n17-R,MUG,-1\n")
        back = await seller.import_file(path, kind="orders")
        for report in delivery, back:
            with pytest.raises(PermissionDenied):
                await seller.undo_import(report.import_id)
        assert await seller.available("MUG") == 1
        await seller.undo_import(sale.import_id)
        assert await seller.available("MUG") == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rights", "kind", "stock"),
    [("till", "orders", 7), (["read", "receive"], "receive", 13), ("warehouse", "receive", 13)],
)
async def test_limited_importer_can_answer_about_an_undated_list(tmp_path, rights, kind, stock):
    shop, path = FileCluster(tmp_path, key=KEY, bind="127.0.0.1"), tmp_path / "file.csv"
    credential = make_credential(KEY, make_claims("job", rights, locations=["main"]))
    async with (
        running(*[shop.server(number) for number in range(3)]),
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=write_credential(credential).encode()) as job,
    ):
        path.write_text("sku,location,on_hand\nMUG,main,10\nMUG,attic,4\n")
        listed = await boss.import_file(path, kind="set")
        path.write_text("reference,sku,quantity\n17,MUG,3\n")
        options = {"kind": kind, "list_times": {listed.import_id: "entered"}}
        with pytest.raises(AnswerNeeded) as asked:
            await job.import_file(path, **options)
        before, after, *_ = asked.value.questions[0].answers
        if rights != "warehouse":
            with pytest.raises(PermissionDenied, match="already includes"):
                await job.import_file(path, **before.added_to(options))
        await job.import_file(path, **after.added_to(options))
        assert (await job.level("MUG")).on_hand == stock


@pytest.mark.slow
async def test_receiver_can_import_a_file_whose_first_batch_is_booked(tmp_path: Path) -> None:
    shop, path = FileCluster(tmp_path, key=KEY, bind="127.0.0.1"), tmp_path / "file.csv"
    credential = make_credential(KEY, make_claims("job", ["read", "receive"]))
    async with (
        running(*[shop.server(number) for number in range(3)]),
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=write_credential(credential).encode()) as job,
    ):
        await boss.put_item("MUG")
        for more, stock in ("", 500), ("8,MUG,2\n", 502), ("8,MUG,2\n", 502):
            path.write_text("delivery note,sku,quantity\n" + "7,MUG,1\n" * 500 + more)
            assert (await job.import_file(path, kind="receive")).errors == ()
            assert await job.available("MUG") == stock


async def test_credential_cannot_use_another_name_or_run_a_server(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="with the name 'boss'; omit the name"):
        InventoryClient("shop", name="boss", key=till())
    path = tmp_path / "till-7.key"
    path.write_text(write_credential(till()))
    path.chmod(0o600)
    with pytest.raises(ConfigError, match="the cluster key that the servers use is required"):
        Cluster("shop", data_dir=tmp_path / "node", key=path)


@pytest.mark.slow
async def test_revocation_survives_a_leadership_transfer_and_a_restart(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, key=KEY, bind="127.0.0.1")
    async with (
        running(*[shop.server(number) for number in range(3)]) as servers,
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=till()) as seller,
        anyio.create_task_group() as group,
    ):
        await boss.put_item("MUG")
        await boss.receive({"MUG": 100_000})
        ended: list[DistinvError] = []

        async def sell() -> None:
            while not ended:
                try:
                    await seller.ship({"MUG": 1})
                except OutcomeUnknown:
                    pass  # The command was in flight.
                except PermissionDenied as denied:
                    ended.append(denied)

        for _ in range(8):
            group.start_soon(sell)
        await eventually(lambda: servers[0]._engine.machine.seq > 50)
        async with anyio.create_task_group() as both:
            both.start_soon(boss.transfer_leadership)
            assert await boss.revoke_credentials("till-7")
        sold = (await boss.level("MUG")).on_hand
        await eventually(lambda: bool(ended))
        assert (await boss.level("MUG")).on_hand == sold
        (revoked,) = await boss.revoked()
        assert revoked.name == "till-7"
    async with (
        running(*[shop.server(number) for number in range(3)]),
        shop.client(None, key=till()) as again,
    ):
        with pytest.raises(PermissionDenied, match="till-7 was revoked"):
            await again.ship({"MUG": 1})


@pytest.mark.slow
async def test_revocation_takes_effect_even_if_the_leader_crashes_before_replying() -> None:
    async with (
        testing.MemoryCluster(key=KEY) as shop,
        shop.client("boss") as boss,
        shop.client("till-7", key=till()) as seller,
    ):
        await boss.put_item("MUG")
        await boss.receive({"MUG": 100_000})
        leader, revoked_at = await shop.leader(), []
        machine = leader.cluster._engine.machine

        async def sell() -> None:
            with pytest.raises(PermissionDenied):  # noqa: PT012
                while True:
                    with suppress(OutcomeUnknown):
                        await seller.ship({"MUG": 1})

        def cut_once_revoked(source, target, data, carry=shop.network._carry) -> None:
            if machine.revoked and not revoked_at:
                revoked_at.append(machine.seq)
                shop.cut(leader)
            carry(source, target, data)

        shop.network._carry = cut_once_revoked
        async with anyio.create_task_group() as group:
            for _ in range(8):
                group.start_soon(sell)
            await eventually(lambda: machine.seq > 50)
            group.start_soon(boss.revoke_credentials, "till-7")
            await eventually(lambda: bool(revoked_at))
            await shop.crash(leader)
        await shop.start(leader)
        await shop.converged()
        assert [leader.cluster.status().seq] == revoked_at


@pytest.mark.slow
async def test_no_request_fails_during_a_key_rotation(tmp_path: Path) -> None:
    """The rotation takes three steps, and one server is down for part of it."""
    shop = FileCluster(tmp_path, key=KEY, bind="127.0.0.1")
    old, new = key_print(KEY), key_print(NEW_KEY)
    gone = anyio.Event()

    async def visit(*, task_status: TaskStatus[tuple[Cluster, anyio.CancelScope]]) -> None:
        """Run the third server until its scope is cancelled."""
        async with shop.server(2) as third:
            with anyio.CancelScope() as scope:
                task_status.started((third, scope))
                await anyio.sleep_forever()
        gone.set()

    async with (
        shop.server(0) as one,
        shop.server(1) as other,
        shop.client("boss", key=KEY) as boss,
        shop.client("chief", key=NEW_KEY) as chief,
        shop.client(None, key=till(key=NEW_KEY)) as seller,
        anyio.create_task_group() as group,
    ):
        third, stay = await group.start(visit)
        for server in (one, other, third):
            await server.ready()
        await boss.put_item("MUG")
        await boss.receive({"MUG": 100_000})
        sold, goes_on, callers = [0, 0], [True, True], [8, 8]

        async def sell(number: int, client: InventoryClient) -> None:
            while goes_on[number]:
                await client.ship({"MUG": 1})
                sold[number] += 1
                await anyio.sleep(0.002 * (sold[number] % 50))
            callers[number] -= 1

        async def stop_selling(number: int) -> None:
            goes_on[number] = False
            await eventually(lambda: callers[number] == 0)

        async def see_sales(number: int) -> None:
            before = sold[number]
            await eventually(lambda: sold[number] > before + 20)

        for _ in range(callers[0]):
            group.start_soon(sell, 0, boss)
        await see_sales(0)
        with pytest.raises(InvalidRequest, match=f"do not have the key {new} yet"):
            await boss.use_key(NEW_KEY)
        stay.cancel()
        await gone.wait()
        assert await boss.add_key(NEW_KEY) == ("node-2",)
        with pytest.raises(
            InvalidRequest, match="node-2 cannot be reached, and may not have the key"
        ):
            await boss.use_key(new)
        third, stay = await group.start(visit)
        await third.ready()
        assert await boss.add_key(NEW_KEY) == ()
        await boss.use_key(NEW_KEY)
        for _ in range(callers[1]):
            group.start_soon(sell, 1, seller)
        await see_sales(0)
        await see_sales(1)
        with pytest.raises(InvalidRequest, match="this client is using the key"):
            await boss.drop_key(old)
        with pytest.raises(InvalidRequest, match="clients still use the key"):
            await chief.drop_key(old)
        await stop_selling(0)  # A confirmed drop also cuts off calls that are in flight.
        await chief.drop_key(KEY, confirmed=True)
        await see_sales(1)
        await stop_selling(1)
        status = await chief.cluster()
        assert [key.fingerprint for key in status.keys] == [new]
        assert status.keys[0].sealed_by == ("node-0", "node-1", "node-2")
        stay.cancel()
    async with (
        running(*[shop.server(number) for number in range(3)]) as servers,
        shop.client("chief", key=NEW_KEY) as chief,
    ):
        assert (await chief.level("MUG")).on_hand == 100_000 - sum(sold)
        await eventually(lambda: len({each._engine.machine.seq for each in servers}) == 1)
        assert len({each._engine.machine.digest().value for each in servers}) == 1


@pytest.mark.slow
async def test_duplicate_id_is_detected_during_key_rotation(tmp_path: Path) -> None:
    """The copy has only the old key, and the original already encrypts with the new key."""
    shop = FileCluster(tmp_path, expect=1, key=KEY, bind="127.0.0.1")
    async with running(shop.server(0)), shop.client("boss", key=KEY) as boss:
        await boss.put_item("MUG")
    copytree(tmp_path / "node-0", tmp_path / "node-9")
    async with running(shop.server(0)), shop.client("boss", key=KEY) as boss:
        await boss.add_key(NEW_KEY)
        await boss.use_key(NEW_KEY)
        with pytest.raises(IdentityInUse):
            async with shop.server(9) as copy:
                await copy.ready()


@pytest.mark.slow
async def test_recovered_server_keeps_its_keyring(tmp_path: Path) -> None:
    """Otherwise it would accept a dropped key again."""
    shop = FileCluster(tmp_path, expect=1, key=KEY, bind="127.0.0.1")
    async with (
        running(shop.server(0)),
        shop.client("boss", key=KEY) as boss,
        shop.client("chief", key=NEW_KEY) as chief,
    ):
        await boss.put_item("MUG")
        await boss.add_key(NEW_KEY)
        await boss.use_key(NEW_KEY)
        await chief.drop_key(KEY, confirmed=True)
    recover(tmp_path / "node-0")
    async with running(shop.server(0)), shop.client("chief", key=NEW_KEY) as chief:
        assert (await chief.get_item("MUG")).sku == "MUG"
        (key,) = (await chief.cluster()).keys
        assert key.fingerprint == key_print(NEW_KEY)


@pytest.mark.slow
async def test_key_rotation_distinguishes_servers_with_the_same_name(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, key=KEY, bind="127.0.0.1", server_name="data")
    async with (
        shop.server(0) as one,
        shop.server(1) as other,
        shop.client("boss", key=KEY) as boss,
    ):
        async with shop.server(2) as third:
            for server in (one, other, third):
                await server.ready()
            await boss.put_item("MUG")
        assert await boss.add_key(NEW_KEY) == ("data",)
        with pytest.raises(InvalidRequest, match="data cannot be reached"):
            await boss.use_key(NEW_KEY)


@pytest.mark.slow
async def test_revoked_client_receives_no_digest(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1, key=KEY, bind="127.0.0.1")
    async with (
        running(shop.server(0)),
        shop.client("boss", key=KEY) as boss,
        shop.client(None, key=till()) as seller,
    ):
        await boss.put_item("MUG")
        assert (await seller.cluster(digest=True)).digest
        await boss.revoke_credentials("till-7")
        assert not (await seller.cluster(digest=True)).digest


@pytest.mark.slow
def test_credential_commands_work_across_hosts(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """Run the CLI with a credential file against three servers that are found by broadcast."""
    try:
        network = Namespaces(3)
    except NotPermitted as reason:
        pytest.skip(str(reason))

    async def work() -> None:
        async with ServerProcesses(3, places=network.places, key=new_key()) as servers:
            boss = servers.client_arguments
            file = tmp_path / "till-7.key"
            known = boss[boss.index("--key") + 1]
            seller = [str(file) if word == known else word for word in boss]

            def type_in(*words: str) -> tuple[int, str]:
                # These need their own process, so that their log output is captured.
                if words[0] in ("serve", "levels"):
                    command = [sys.executable, "-m", "distinv", *words]
                    ran = subprocess.run(command, capture_output=True, text=True, check=False)
                    return ran.returncode, ran.stdout + ran.stderr
                capsys.readouterr()
                status = main([*words])
                printed = capsys.readouterr()
                return status, printed.out + printed.err

            async def run(*words: str) -> tuple[int, str]:
                # One of anyio's threads could be from an earlier test, outside the namespace.
                return await asyncio.get_running_loop().run_in_executor(None, type_in, *words)

            _, text = await run("credential", "till-7", "--may", "sell,read", "--key", known)
            file.write_text(text)
            file.chmod(0o600)
            assert (await run("items", "put", "MUG", *boss))[0] == 0
            assert (await run("receive", "MUG=9", *boss))[0] == 0
            assert (await run("ship", "MUG=2", *seller))[0] == 0
            assert "till-7 may read, sell" in (await run("whoami", *seller))[1]
            for words, answer in (
                (("receive", "MUG=1"), "needs the 'receive' right"),
                (("remove", "server-1", "--yes"), "needs the 'operate' right"),
                (("ship", "MUG=1", "--actor", "boss"), "used with the name 'boss'"),
                (("serve", "--data", str(tmp_path / "x")), "but the cluster key"),
            ):
                status, said = await run(*words, *seller)
                assert status != 0
                assert answer in said

            second, third = str(tmp_path / "second.key"), str(tmp_path / "third.key")
            await run("keygen", second)
            await run("keygen", third)
            _, text = await run("credential", "till-7", "--may", "till", "--key", second)
            file.write_text(text)
            status, said = await run("levels", *seller)
            # On a busy machine, a warning that no server answers can precede the error.
            assert (status, said.count("has another cluster key")) == (2, 1), said
            assert "this file belongs to another cluster" in said

            assert "is the only key" in (await run("key", "drop", known, *boss))[1]
            assert (await run("key", "add", second, *boss))[0] == 0
            assert "another key change" in (await run("key", "add", third, *boss))[1]
            assert (await run("key", "add", third, "--yes", *boss))[0] == 0

    with network, network.entered():
        anyio.run(work)
