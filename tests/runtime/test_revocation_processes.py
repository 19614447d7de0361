"""A revocation during which the leader is killed, verified against the servers' journals."""

from contextlib import closing, suppress
from pathlib import Path

import anyio
import pytest

from distinv import InventoryClient, OutcomeUnknown, PermissionDenied, new_key
from distinv.credentials import make_claims
from distinv.entry import EntryKind
from distinv.storage.journal import Journal
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import TIMEOUT_S
from distinv.wire.batch import (
    OpenCommand,
    Revocation,
    SessionCommand,
    decode_batch,
    unique_session_id,
)
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

TILL = "till-7"


def logged_events(data_dir: Path) -> list[str]:
    """Return the client's events in a server's log, in order: "opens", "sells", "is revoked"."""
    events: list[str] = []
    sessions: set[int] = set()
    with closing(Journal(data_dir)) as journal:
        batches = [each for each in journal.recover().entries if each.kind == EntryKind.COMMANDS]
    for entry in batches:
        for offset, each in enumerate(decode_batch(entry.payload)):
            if isinstance(each, OpenCommand) and each.name == TILL:
                sessions.add(unique_session_id(entry.index, entry.hash, offset))
                events.append("opens")
            elif isinstance(each, SessionCommand) and each.session in sessions and each.command:
                events.append("sells")
            elif isinstance(each, Revocation):
                events.append("is revoked")
    return events


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.slow
async def test_no_command_of_a_client_is_logged_after_its_revocation(
    tmp_path: Path, quick_program: tuple[str, str]
) -> None:
    """The leader is killed as soon as it has accepted the revocation and denied the client.

    The client keeps trying, whether or not the other servers have the revocation yet.
    """
    key = new_key()
    credential = make_credential(key, make_claims(TILL, "till"))
    sold, denied, revoked = anyio.Event(), anyio.Event(), anyio.Event()

    async def sell(till: InventoryClient) -> None:
        while True:
            is_last = revoked.is_set()
            try:
                # The command was in flight, or was sent to the dead leader.
                with suppress(OutcomeUnknown):
                    await till.ship({"MUG": 1})
                    sold.set()
                    assert not is_last
            except PermissionDenied:
                denied.set()
                if is_last:
                    return

    async def revoke(boss: InventoryClient) -> None:
        await boss.revoke_credentials(TILL)
        revoked.set()

    async with (
        ServerProcesses(3, key=key, directory=tmp_path, program=quick_program) as servers,
        servers.client("boss", timeout=TIMEOUT_S) as boss,
        InventoryClient(
            servers.cluster, key=credential, config=servers.config, timeout=TIMEOUT_S
        ) as till,
    ):
        await boss.put_item("MUG")
        await boss.receive({"MUG": 1_000_000})
        async with anyio.create_task_group() as group:
            for _ in range(8):
                group.start_soon(sell, till)
            await sold.wait()
            leader = await servers.leader()
            group.start_soon(revoke, boss)
            await denied.wait()
            await leader.kill()
        # The new leader answers this.
        assert [each.name for each in await boss.revoked()] == [TILL]
        await sell(till)
        assert len({each.state_digest for each in await servers.wait_converged()}) == 1
        survivors = servers.running
    for server in survivors:
        events = logged_events(server.data_dir)
        assert "sells" in events
        assert events[events.index("is revoked") :] == ["is revoked"]
