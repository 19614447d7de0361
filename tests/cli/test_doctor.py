"""What `distinv doctor` makes of the servers' answers, and of what else is heard."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from attrs import evolve
from command_line import CommandLine
from msgspec.structs import replace

from distinv.cli.beacon_listener import Heard, HeardServer
from distinv.cli.diagnosis import Finding, diagnose
from distinv.entry import Ballot, NodeId
from distinv.testing.ports import free_port
from distinv.testing.processes import ServerProcesses
from distinv.wire.events import Notice
from distinv.wire.frame import SPEAKS, mismatch
from distinv.wire.messages import DiskSpace, KeyInUse, KeyUser, LogStatus, ServerInfo, StatusReply

NAMES = {1: "north", 2: "south", 3: "east", 4: "west"}
VOTERS = (1, 2, 3)
PLACE = ("10.0.0.9", 4747)


def reply(node: int, role: str, term: int = 3, leader: int = 0, **infos: Any) -> StatusReply:
    lost_us = infos.pop("no_quorum_us", 0)
    clocks = infos.pop("clock_us", 0), infos.pop("time_us", 0)
    roles = dict.fromkeys(VOTERS, "follower") | {int(key[1:]): infos[key] for key in infos}
    servers = tuple(
        ServerInfo(each, NAMES[each], ("10.0.0.9", 4000 + each), role, 9, each in VOTERS)
        for each, role in roles.items()
    )
    return StatusReply(
        *(1, node, NAMES[node], "shop", 77, role, leader, Ballot(term, 1)),
        *(9, 9, 9, 5, "", "", "bully"),
        servers if role != "blank" else (),
        0,
        lost_us,
        *clocks,
    )


def heard(node: int, cluster: str = "shop", **changes: Any) -> HeardServer:
    address = ("10.0.0.9", 4000 + node)
    server = HeardServer(NodeId(node), 1, address, NAMES[node], cluster, 77, 0, (1, 1))
    return evolve(server, **changes)


def texts(findings: list[Finding], *, good: bool) -> list[str]:
    return [each.text for each in findings if each.good is good]


# --- a cluster ------------------------------------------------------------------------------------

THREE = [reply(1, "leader"), reply(2, "follower"), reply(3, "follower")]


def test_all_is_well() -> None:
    assert diagnose("shop", THREE) == [Finding(True, "north leads in term 3; voters: 3", "ok")]


@pytest.mark.parametrize(
    ("free_mb", "total_mb", "shown"),
    [
        (900, 500_000, "900 MB of 500.0 GB"),
        (2_000, 500_000, None),
        (90, 1_000, "90 MB of 1.0 GB"),
        (110, 1_000, None),
        (20, 64, "20 MB of 64 MB"),
    ],
)
def test_a_disk_that_is_nearly_full(free_mb: int, total_mb: int, shown: str | None) -> None:
    disk = DiskSpace(free_mb * 10**6, total_mb * 10**6)
    found = texts(diagnose("shop", [*THREE[:2], replace(THREE[2], disk=disk)]), good=False)
    expected = [f"the disk of east is nearly full: {shown}"] if shown else []
    assert [text.partition(" are free")[0] for text in found] == expected


def test_a_namesake_of_a_cluster_on_a_shared_log_is_reported_once() -> None:
    relay = replace(reply(1, "relay"), log=LogStatus("memory", "", ()))
    found = diagnose("shop", [relay], Heard(servers=(heard(4, cluster_id=78),)))
    assert sum("another cluster is also named 'shop'" in each.text for each in found) == 1


def test_who_still_uses_the_old_key() -> None:
    old = KeyInUse(b"aaaa", (KeyUser("till-7", "", 5), KeyUser("", "10.0.0.5", 4_000)))
    new = KeyInUse(b"bbbb", ())
    replies = [replace(THREE[0], keys=(new, old)), replace(THREE[1], keys=(old, new)), THREE[2]]
    (_, said) = diagnose("shop", replies)
    assert said.good
    assert said.text == (
        "servers understand several cluster keys. 61616161: used by south; by clients: till-7, "
        "a key holder at 10.0.0.5 (66 min ago). 62626262: used by north; by no "
        "client heard so far"
    )


SECOND_US = 1_000_000
NOON_US = 1_800_000_000 * SECOND_US
DAY_US = 86_400 * SECOND_US


@pytest.mark.parametrize(
    ("time_us", "clocks_us", "said"),
    [
        (2 * SECOND_US, (0, 0, 3 * SECOND_US), []),
        (DAY_US, (0, 0, 0), ["the cluster's time is 24 h ahead of the clock of north"]),
        (9 * DAY_US, (0, 0, 0), ["the cluster's time is 9 days ahead of the clock of north"]),
        (-DAY_US, (0, 0, 0), ["the cluster's time goes on without the clock of north"]),
        (0, (0, 40 * SECOND_US, 0), ["the clock of south is 40 s ahead of that of north"]),
        (0, (0, 0, -600 * SECOND_US), ["the clock of east is 10 min behind that of north"]),
    ],
)
def test_a_time_that_is_far_from_the_clocks(
    time_us: int, clocks_us: tuple[int, ...], said: list[str]
) -> None:
    """All was "ok" while reservations were held for a day."""
    first, second, third = (NOON_US + each for each in clocks_us)
    replies = [
        reply(1, "leader", time_us=NOON_US + time_us, clock_us=first),
        reply(2, "follower", clock_us=second),
        reply(3, "follower", clock_us=third),
    ]
    found = texts(diagnose("shop", replies), good=False)
    assert [text.partition(":")[0].partition(",")[0] for text in found] == said


def test_servers_of_an_earlier_release_say_no_time() -> None:
    replies = [reply(1, "leader"), reply(2, "follower", clock_us=NOON_US)]
    assert diagnose("shop", replies)[0].good
    assert not any("clock" in text for text in texts(diagnose("shop", replies), good=False))


def test_a_replica_is_no_fault() -> None:
    found = diagnose(
        "shop",
        [reply(1, "leader", _4="learner"), *THREE[1:], reply(4, "learner")],
    )
    assert texts(found, good=False) == []
    assert texts(found, good=True)[1] == (
        "copies without a vote (voters are odd in number, at most 5): west"
    )


def test_a_replica_that_is_gone_is_mentioned() -> None:
    """It is no vote that is missing; one that was switched off looks the same."""
    found = diagnose("shop", [reply(1, "leader", _4="unreachable"), *THREE[1:]])
    assert found[1] == Finding(True, "copies without a vote that are not reached: west", "--")


def test_a_voter_that_is_gone_is_named() -> None:
    found = diagnose("shop", [reply(1, "leader", _3="unreachable"), reply(2, "follower")])
    assert texts(found, good=False) == ["east votes and is not reached"]


def test_who_is_missing_for_a_majority() -> None:
    (problem, *rest) = texts(diagnose("shop", [reply(2, "follower")]), good=False)
    assert problem.startswith(
        "nobody leads: 2 of 3 votes are needed, and there are 1 (south). Start again: north, east. "
    )
    assert "If too many are lost for good: distinv recover" in problem
    assert rest == ["north votes and is not reached", "east votes and is not reached"]


def renewed(node: int, name: str, role: str) -> StatusReply:
    """A server that calls itself as a voter does, and has another id."""
    return replace(reply(4, role), node=node, name=name)


def test_who_runs_without_its_old_data_is_not_to_be_started() -> None:
    """Containers without a volume: doctor named servers to start that were running."""
    replies = [reply(2, "follower"), renewed(8, "north", "learner"), renewed(9, "east", "blank")]
    problem = texts(diagnose("shop", replies), good=False)[0]
    assert "Start again" not in problem
    assert "Without their old data, and so without their votes: north, east. If" in problem
    assert "distinv recover" in problem
    problem = texts(diagnose("shop", replies[:2]), good=False)[0]
    assert "Start again: east. Without their old data, and so without their votes: north" in problem


def test_who_is_back_as_a_new_server_gets_its_vote_by_itself() -> None:
    replies = [reply(1, "leader", _3="unreachable"), THREE[1], renewed(9, "east", "learner")]
    (problem,) = texts(diagnose("shop", replies), good=False)
    assert problem.startswith(
        "back without their old data, as new servers: east. They get the vote"
    )


def test_for_how_long_nobody_leads() -> None:
    (problem, *_) = diagnose("shop", [reply(2, "follower", no_quorum_us=83_000_000)])
    assert problem.text.startswith("nobody leads (for 83 s now): 2 of 3 votes are needed")


def test_a_majority_without_a_leader() -> None:
    (problem, _) = texts(
        diagnose("shop", [reply(2, "follower"), reply(3, "candidate")]), good=False
    )
    assert problem.startswith("nobody leads: 2 of 3 votes are needed, and there are 2. ")
    assert "do south, east hear each other, and do their disks work?" in problem


def test_a_leader_that_only_the_others_reach() -> None:
    (problem, _) = texts(
        diagnose("shop", [reply(2, "follower", leader=1), reply(3, "follower", leader=1)]),
        good=False,
    )
    assert problem == (
        "north leads in term 3, according to south, east, and does not answer here. Does this "
        "machine reach it at 10.0.0.9:4001?"
    )


def test_a_leader_of_whom_a_single_follower_tells() -> None:
    """A firewall lets this machine reach one server of three: nobody has to be started again."""
    problem = diagnose("shop", [reply(2, "follower", leader=1)])[0].text
    assert problem.startswith("north leads in term 3, according to south, and does not answer here")


def test_a_leader_of_whom_nothing_but_the_id_is_known() -> None:
    (problem, *_) = diagnose(
        "shop", [reply(2, "follower", leader=171), reply(3, "follower", leader=171)]
    )
    assert problem.text.startswith("00000000000000ab leads in term 3, according to south, east, ")
    assert problem.text.endswith("Does this machine reach it?")


def test_those_who_lost_the_leader_do_not_count_as_its_followers() -> None:
    replies = [
        reply(2, "follower", leader=1, no_quorum_us=400_000),
        reply(3, "follower", leader=1, no_quorum_us=400_000),
    ]
    assert diagnose("shop", replies)[0].text.startswith("nobody leads: ")


def test_a_blank_server_beside_the_cluster() -> None:
    (problem,) = texts(diagnose("shop", [*THREE, reply(4, "blank")]), good=False)
    assert problem.startswith("in reach of the cluster, but without its data: west.")


# --- birth ----------------------------------------------------------------------------------------

BLANK = [reply(2, "blank"), reply(1, "blank")]


def test_a_cluster_that_is_not_born() -> None:
    (problem,) = texts(diagnose("shop", BLANK), good=False)
    assert problem.startswith("the cluster 'shop' is not born yet. Found so far: north, south. It ")


@pytest.mark.parametrize(
    ("expected", "text"),
    [
        ((3, 3), "They wait for 3 servers (--expect): start the others"),
        ((3, 2), "They wait for 2 or 3: start all with the same --expect"),
        ((0, 3), "They wait for as many as are there or 3: start all with the same --expect"),
        (
            (1, 1),
            "They wait for 1 (--expect), and no more: start all with the number that there is",
        ),
        ((2, 2), "It takes seconds; if this lasts, see their logs: do they hear each other?"),
        ((0, 0), "It takes seconds; if this lasts, see their logs: do they hear each other?"),
    ],
)
def test_what_blank_servers_wait_for(expected: tuple[int, int], text: str) -> None:
    servers = tuple(
        heard(node, cluster_id=0, expect=expect) for node, expect in zip((1, 2), expected)
    )
    (problem,) = diagnose("shop", BLANK, Heard(servers=servers))
    assert problem.text.endswith(f". {text}")


# --- nobody answers -------------------------------------------------------------------------------

KEYS = "it has the key 0badcafe, this process has no key"


def why_nobody(**changes: Any) -> list[str]:
    found = diagnose("shop", [], Heard(**changes))
    assert not any(each.good for each in found)
    return [each.text for each in found]


def test_nothing_is_heard() -> None:
    first, second = why_nobody(beacon_port=4999)
    assert first == "no server of the cluster 'shop' answers"
    assert second.startswith("nothing is heard at all. Does a server run (distinv serve)?")
    assert "with the beacon port 4999?" in second
    assert "--servers HOST:PORT" in second


def test_without_a_key_only_this_machine_is_searched() -> None:
    (_, second) = why_nobody(here_only=True)
    assert second.startswith("nothing is heard on this machine.")
    assert "--key FILE" in second


def test_another_name_was_meant() -> None:
    (_, second) = why_nobody(servers=(heard(1, "shops"), heard(2, "shops"), heard(3, "depot")))
    assert second == (
        "other clusters are heard: 'depot' (east at 10.0.0.9:4003); 'shops' (north at "
        "10.0.0.9:4001, south at 10.0.0.9:4002). Is the name right?"
    )


def test_a_cluster_that_announces_itself_and_does_not_answer() -> None:
    (problem,) = why_nobody(servers=(heard(1), heard(2, "depot")))
    assert problem.startswith("heard of the cluster 'shop', but no answer comes from: north at ")
    assert "firewall" in problem


def test_another_key() -> None:
    _, problem = why_nobody(notices=(Notice("wrong_key", PLACE, KEYS),))
    assert problem.startswith(f"heard with another key: 10.0.0.9:4747: {KEYS}. ")
    assert "--key FILE" in problem


def test_nobody_at_the_addresses_that_were_given() -> None:
    refused, silent, other = ("10.0.0.1", 1), ("10.0.0.2", 2), PLACE
    _, first, second, third = why_nobody(
        asked=(refused, silent, other),
        refused=(refused,),
        notices=(Notice("wrong_key", PLACE, KEYS),),
    )
    assert first.startswith("nobody listens at 10.0.0.1:1: is the port right")
    assert second.startswith("10.0.0.2:2 says nothing.")
    assert third.startswith("heard with another key: 10.0.0.9:4747")


def test_the_port_for_announcements_is_taken() -> None:
    (_, second) = why_nobody(deaf="the beacon port 4746/udp is held by another program")
    assert second == (
        "who announces itself cannot be heard: the beacon port 4746/udp is held by another program"
    )


# --- what does not belong there -------------------------------------------------------------------


def besides(**changes: Any) -> list[Finding]:
    first, *rest = diagnose("shop", THREE, Heard(**changes))
    assert first.good
    return rest


def test_clusters_of_other_names_are_nobodys_trouble() -> None:
    assert besides(servers=(heard(4, "depot", cluster_id=5),)) == []


def test_another_cluster_of_that_name() -> None:
    (problem,) = besides(servers=(heard(1), heard(4, cluster_id=0xAB)))
    assert not problem.good
    assert problem.text.startswith(
        "another cluster is also named 'shop' (00000000000000ab): west at 10.0.0.9:4004. The two "
        "never merge"
    )


def test_another_cluster_of_that_name_that_only_the_client_met() -> None:
    (problem,) = besides(notices=(Notice("foreign_cluster", PLACE, "…"),))
    assert problem.text.startswith("another cluster is also named 'shop': 10.0.0.9:4747. ")


def test_another_key_beside_a_cluster_that_works_is_mentioned() -> None:
    """Most likely it is none of ours; and if it should be, it is named."""
    (problem,) = besides(notices=(Notice("wrong_key", PLACE, KEYS),))
    assert problem.mark == "--"
    assert problem.good
    assert problem.text.startswith(f"heard with another key: 10.0.0.9:4747: {KEYS}. ")


def test_a_server_of_another_version() -> None:
    """By what it announces, or by what became of a greeting."""
    later = (SPEAKS[1] + 1, SPEAKS[1] + 2)
    (problem,) = besides(servers=(heard(4, speaks=later),))
    assert problem.text == (
        f"no common version of the protocol with 10.0.0.9:4004: {mismatch(later, SPEAKS)}. Upgrade "
        "the older one"
    )
    assert not problem.good
    (problem,) = besides(notices=(Notice("version_mismatch", PLACE, "it speaks version 9"),))
    assert problem.text.startswith("no common version of the protocol with 10.0.0.9:4747: it ")
    assert not problem.good


def test_a_disk_that_was_put_back() -> None:
    """Nothing is wrong any more; but it must not be done again."""
    replies = [THREE[0], replace(THREE[1], put_back_us=NOON_US), THREE[2]]
    (_, found) = diagnose("shop", replies)
    assert found.good
    assert "the disk of south was rolled back to an earlier state (2027-01-" in found.text
    assert "Start a server with an empty directory instead" in found.text


def test_two_processes_of_one_identity() -> None:
    copy = heard(1, boot=2, address=PLACE)
    (problem,) = besides(servers=(heard(1), copy, heard(2)))
    assert not problem.good
    assert problem.text.startswith(
        "two processes have the identity of north: 10.0.0.9:4001, 10.0.0.9:4747. Was a data "
        "directory copied?"
    )


def test_two_processes_of_one_identity_that_only_the_client_met() -> None:
    (problem,) = besides(notices=(Notice("same_id", PLACE, "…"),))
    assert problem.text.startswith(
        "two processes have one identity, one of them at 10.0.0.9:4747. Was "
    )


def test_a_server_that_was_restarted_is_no_second_one() -> None:
    """At the same place, or at another one and gone from the first."""
    assert besides(servers=(heard(1), heard(1, boot=2))) == []
    moved = heard(1, boot=2, address=PLACE)
    assert besides(servers=(heard(1), moved), refused=(heard(1).address,)) == []


# --- the command, against a real server -----------------------------------------------------------


def test_the_doctor_finds_a_cluster_well(
    shop: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.cli.doctor.LISTEN_S", 0.3)  # it listens on if nobody has answered
    done = shop("doctor", "--timeout", "60")
    assert done.status == 0
    assert "leads in term" in done.out
    assert done.out.startswith("ok  ")
    assert done.err == ""
    (finding,) = shop("doctor", "--timeout", "60", "--json").json["findings"]
    assert finding["good"] is True


def test_the_doctor_finds_nobody(distinv: CommandLine) -> None:
    nowhere = ("--cluster", "no-such", "--beacon-port", str(free_port()), "--timeout", "0.5")
    done = distinv("doctor", *nowhere)
    assert done.status == 1
    first, second = done.out.splitlines()
    assert first == "!!  no server of the cluster 'no-such' answers"
    assert "nothing is heard on this machine" in second
    assert [each["good"] for each in distinv("doctor", *nowhere, "--json").json["findings"]] == [
        False,
        False,
    ]


def test_the_doctor_names_an_address_where_nobody_listens(distinv: CommandLine) -> None:
    address = f"127.0.0.1:{free_port()}"
    done = distinv("doctor", "--cluster", "no-such", "--servers", address, "--timeout", "0.5")
    assert done.status == 1
    assert f"nobody listens at {address}" in done.out


def test_the_doctor_names_another_key(
    one_server: ServerProcesses, distinv: CommandLine, tmp_path: Path
) -> None:
    key = tmp_path / "key"
    assert distinv("keygen", str(key)).status == 0
    port = ("--beacon-port", str(one_server.beacon_port))
    command = ("doctor", "--cluster", one_server.cluster, *port, "--key", str(key))
    for _ in range(60):  # until a beacon falls into the time in which it listens
        done = distinv(*command, "--timeout", "0.6")
        if "heard with another key" in done.out:
            break
    assert done.status == 1
    assert "!!  heard with another key: 127.0.0.1:" in done.out
    assert "the peer has no key, but this process has the key" in done.out
    assert done.err == ""
