"""`distinv status` and `distinv doctor` on servers with different plugins."""

from typing import Any

import pytest
from msgspec.structs import replace

from distinv.cli.cluster import status
from distinv.cli.doctor.diagnosis import diagnose
from distinv.client.admin.plugin_differences import chosen_plugins, mixed_plugins
from distinv.client.status_assembly import cluster_status
from distinv.entry import Ballot
from distinv.wire.messages import LogStatus, ServerInfo, StatusReply

NAMES = ("north", "south", "east")
INFOS = tuple(
    ServerInfo(node, name, None, "follower", 9, True) for node, name in enumerate(NAMES, 1)
)
EARLIER_RELEASE = {"multicast": "", "elections": (), "multicasts": ()}
WITH_TREE = {"multicasts": ("fanout", "group", "tree")}


def replies(*changes: dict[str, Any]) -> list[StatusReply]:
    """Return the replies of servers with the default plugins, apart from `changes`."""
    usual = [
        StatusReply(
            *(1, info.node, info.name, "shop", 77, "follower" if info.node > 1 else "leader", 1),
            *(Ballot(3, 1), 9, 9, 9, 5, "", "", "bully", INFOS, 0),
            multicast="fanout",
            elections=("bully", "ring"),
            multicasts=("fanout", "group"),
        )
        for info in INFOS
    ]
    return [replace(reply, **change) for reply, change in zip(usual, changes)]


def findings(*changes: dict[str, Any]) -> list[tuple[str, str]]:
    _leader, *rest = diagnose("shop", replies(*changes))
    return [(each.mark, each.text) for each in rest]


def test_equal_and_unknown_plugins_are_not_reported() -> None:
    assert findings({}, {}, EARLIER_RELEASE) == []


def test_different_elections_are_reported_with_a_remedy() -> None:
    assert findings({}, EARLIER_RELEASE, {"election": "ring"}) == [
        (
            "! ",
            "warning: the servers use different elections: bully (north, south), ring (east). "
            "Replacing a failed leader can take longer. Select one for all servers with `distinv "
            "switch --election`, or restart them with the same --election",
        )
    ]


def test_different_and_missing_multicasts_are_reported(capsys: pytest.CaptureFixture[str]) -> None:
    changes = ({"multicast": "tree", **WITH_TREE}, {}, {})
    (mark, mixed), missing = findings(*changes)
    assert mark == "! "
    assert "different multicasts: fanout (east, south), tree (north)." in mixed
    assert missing == (
        "--",
        "the multicast tree is not installed on east, south; install it there before you select it",
    )
    status.show(cluster_status(replies(*changes), {}))
    assert capsys.readouterr().out.splitlines()[-2:] == [
        mixed.removeprefix("warning: "),
        missing[1],
    ]


def test_after_a_switch_only_servers_that_cannot_follow_are_reported() -> None:
    switched = {"applied": 10, "chosen_election": "tree", "election": "tree"}
    problem = {"plugin_problems": ("the cluster's election 'tree' is not installed",)}
    found = replies(switched, switched | problem | {"election": "bully"}, problem)
    assert chosen_plugins(found) == (
        "the cluster's election is tree, selected with `distinv switch`",
    )
    (line,) = mixed_plugins(found)
    assert line.startswith(
        "on south, the cluster's election 'tree' is not installed. That server uses the election "
        "bully and"
    )


def test_failed_multicast_is_reported() -> None:
    ((mark, text),) = findings({}, {"multicast_failed": True}, {})
    assert mark == "! "
    assert "the multicast fanout has failed on south" in text


def test_status_lists_each_servers_plugins_if_they_are_known() -> None:
    servers = cluster_status(replies(WITH_TREE, EARLIER_RELEASE), {}).servers
    assert {s.name: (s.election, s.multicast, s.elections, s.multicasts) for s in servers} == {
        "north": ("bully", "fanout", ("bully", "ring"), ("fanout", "group", "tree")),
        "south": ("bully", None, None, None),
        "east": (None, None, None, None),
    }


def test_plugins_are_not_compared_on_a_shared_log() -> None:
    relay = {"role": "relay", "log": LogStatus("memory", "", ())}
    found = cluster_status(replies(relay, {**relay, "election": "ring", **WITH_TREE}), {})
    assert found.mixed_plugins == found.missing_plugins == ()
