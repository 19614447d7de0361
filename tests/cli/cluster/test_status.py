"""Aggregation and printing of status replies by `distinv status`."""

import msgspec
import pytest
from attrs import evolve
from support.cli.command_line import CommandLine

from distinv import InventoryClient, TimedOut
from distinv.api.json_values import plain
from distinv.cli.cluster import status
from distinv.cli.output import print_json, print_table
from distinv.client.status import ClusterStatus, KeyStatus, ServerStatus
from distinv.client.status_assembly import cluster_status
from distinv.entry import Ballot
from distinv.wire.messages import ServerInfo, StatusReply

INFOS = (
    ServerInfo(1, "north", None, "follower", 9, True, 0, 3_200_000),
    ServerInfo(2, "south", ("10.0.0.2", 4747), "unreachable", 9, True, 4, None),
    ServerInfo(3, "east", ("10.0.0.3", 4747), "unreachable", 9, True, None, None),
    ServerInfo(4, "west", ("10.0.0.4", 4747), "learner", 9, False, 0, 3_100_000),
)


def reply(node: int, name: str, role: str, leader: int = 0, no_quorum_us: int = 0) -> StatusReply:
    return StatusReply(
        *(1, node, name, "shop", 77, role, leader, Ballot(3, 2), 9, 9, 8, 5, "state", "digest"),
        "bully",
        INFOS,
        0,
        no_quorum_us,
    )


def survivors() -> ClusterStatus:
    replies = [reply(1, "north", "follower", 0, 3_200_000), reply(4, "west", "learner", 0, 40_000)]
    return cluster_status(replies, {1: ("10.0.0.1", 4747)})


def test_status_reports_voters_and_the_time_without_a_quorum() -> None:
    found = {each.name: each for each in survivors().servers}
    assert {name: each.votes for name, each in found.items()} == {
        "north": True,
        "south": True,
        "east": True,
        "west": False,
    }
    assert found["north"].no_quorum_us == 3_200_000
    assert found["west"].no_quorum_us == 40_000
    assert found["south"] == ServerStatus(
        *(2, "south", ("10.0.0.2", 4747), "unreachable", True, None, None, 4, None, None, None),
        answered=False,
    )


def test_status_compares_cluster_time_with_the_leaders_clock() -> None:
    leader = msgspec.structs.replace(reply(1, "north", "leader", 1), clock_us=1_000, time_us=4_000)
    follower = msgspec.structs.replace(reply(4, "west", "learner", 1), clock_us=9_000)
    assert cluster_status([follower, leader], {}).time_ahead_us == 3_000
    assert cluster_status([follower], {}).time_ahead_us is None


def test_status_table_format(capsys: pytest.CaptureFixture[str]) -> None:
    found = survivors()
    assert status.headline(found) == "cluster shop (000000000000004d): no leader, term 3"
    rows = [status.row(server) for server in found.servers]
    print_table((*status.COLUMNS, "digest"), rows)
    printed = capsys.readouterr().out.splitlines()
    assert [line.rstrip() for line in printed] == [
        "name   role         vote  seq  index  lag  quorum          address        "
        "state_digest  digest",
        "-----  -----------  ----  ---  -----  ---  --------------  -------------  "
        "------------  ------",
        "east   unreachable  yes                                    10.0.0.3:4747",
        "north  follower     yes     5      8    1  none for 3.2 s  10.0.0.1:4747  "
        "state         digest",
        "south  unreachable  yes                 4                  10.0.0.2:4747",
        "west   learner      no      5      8    1  none for 40 ms  10.0.0.4:4747  "
        "state         digest",
    ]


def test_status_shows_ids_only_if_names_are_ambiguous(capsys: pytest.CaptureFixture[str]) -> None:
    found = survivors()
    ids = [f"{server.node:016x}" for server in found.servers]
    status.show(found)
    assert ids[0] not in capsys.readouterr().out
    status.show(evolve(found, servers=tuple(evolve(each, name="a") for each in found.servers)))
    rows = capsys.readouterr().out.splitlines()[3:7]
    assert [row.split()[:2] for row in rows] == [["a", node] for node in ids]


def test_status_json_includes_votes_lag_and_quorum() -> None:
    shown = {each["name"]: each for each in plain(survivors())["servers"]}
    assert shown["north"]["votes"] is True
    assert shown["north"]["no_quorum_us"] == 3_200_000
    assert shown["south"]["no_quorum_us"] is None
    assert shown["south"]["lag"] == 4


@pytest.mark.parametrize("options", [(), ("--json",)])
@pytest.mark.parametrize(("leader", "exit_status"), [(0, 3), (2, 0)])
def test_status_exits_with_3_without_a_leader(
    leader: int,
    exit_status: int,
    options: tuple[str, ...],
    distinv: CommandLine,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Health checks rely on the exit status."""
    found = cluster_status([reply(1, "north", "follower", leader)], {1: ("10.0.0.1", 4747)})
    monkeypatch.setattr(status, "with_client", lambda options, work: found)
    ran = distinv("status", "--cluster", "shop", *options)
    assert ran.status == exit_status
    assert "north" in ran.out, "the status is printed anyway"


def test_status_check_succeeds_only_if_the_cluster_is_serving(shop, distinv, one_server) -> None:
    served = shop("status", "--check")
    assert (served.status, served.out[:4]) == (0, "ok: ")
    nobody = (*one_server.client_arguments, "--cluster", "another", "--timeout", "0.2")
    assert distinv("status", "--check", *nobody).status == 3


def test_status_check_fails_if_a_store_is_damaged(shop, monkeypatch) -> None:
    monkeypatch.setattr(
        "distinv.client.status_assembly.store_problems", lambda _: ("north is damaged",)
    )
    ran = shop("status", "--check")
    assert (ran.status, "north is damaged" in ran.err) == (3, True)
    assert "north is damaged" in shop("status").out


def test_key_status_can_be_printed_as_json(capsys) -> None:
    print_json({"keys": [KeyStatus("ab", ("north",), (), (), frozenset({2, 1}))]})
    assert '"having": [1, 2]' in capsys.readouterr().out


@pytest.mark.parametrize(("command", "exit_status"), [(("status", "--check"), 3), (("doctor",), 1)])
def test_status_check_and_doctor_fail_if_commits_stall(
    command: tuple[str, ...], exit_status: int, shop: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stalled(client: InventoryClient, *, timeout: float) -> bool:
        raise TimedOut("The cluster did not commit a log entry in time.")

    monkeypatch.setattr(InventoryClient, "check_commits", stalled)
    monkeypatch.setattr("distinv.cli.doctor.command.LISTEN_S", 0.6)
    ran = shop(*command)
    assert ran.status == exit_status
    assert "commit" in ran.out + ran.err


def test_status_shows_free_disk_space(shop: CommandLine) -> None:
    assert "free disk space: " in shop("status").out
    assert shop("status", "--json").json["servers"][0]["disk_free_bytes"] > 0
