"""The figures and warnings that a cluster's status takes from its servers' replies."""

import pytest
from msgspec.structs import replace

from distinv.client.routing.servers import Dialed, Server
from distinv.client.status import KeyStatus, KnownServer
from distinv.client.status_assembly import cluster_status, known_servers, size_text
from distinv.entry import Ballot
from distinv.wire.messages import DiskSpace, KeyInUse, KeyUser, LogStatus, ServerInfo, StatusReply
from distinv.wire.shared_limits import LimitUse
from distinv.wire.versions import Since

A = ServerInfo(1, "a", ("127.0.0.1", 1), "leader", 9, votes=True)
B = ServerInfo(2, "b", ("127.0.0.1", 2), "follower", 9, votes=True)
C = ServerInfo(3, "c", ("127.0.0.1", 3), "learner", 5, votes=False, lag=4, no_quorum_us=6)
LOG = LogStatus("the log", "", ())


def reply(server, **changes):
    plain = StatusReply(
        *(1, server.node, server.name, "shop", 7, server.role, A.node, Ballot(2, A.node)),
        *(9, 9, 9, 3, "state", "stock", "bully", (A, B, C), 0),
    )
    return replace(plain, **changes)


def status(*replies):
    return cluster_status(replies, {})


def column(found, name):
    return [getattr(server, name) for server in found.servers]


# --- Servers ----------------------------------------------------------------------------------


def test_lag_is_counted_from_the_highest_commit_of_any_server():
    found = status(reply(B, commit=8, applied=7, seq=2), reply(A))
    assert (column(found, "lag"), column(found, "index")) == ([0, 2, 4], [9, 7, None])
    assert (column(found, "votes"), found.seq) == ([True, True, False], 3)


def test_leader_knows_best_who_votes():
    outdated = reply(B, servers=(A, B, replace(C, votes=True)))
    assert column(status(outdated, reply(A), reply(C)), "votes") == [True, True, False]


def test_address_known_to_the_client_takes_precedence_over_the_server_list():
    unlisted = replace(B, node=4, name="d")
    found = cluster_status([reply(A), reply(B), reply(unlisted)], {1: ("localhost", 9)}, {1: "udp"})
    assert column(found, "address") == [("localhost", 9), B.address, C.address, None]
    assert column(found, "transport") == ["udp", None, None, None]


def test_what_a_server_does_not_report_is_none():
    newer = {"multicast": "tree", "elections": ("ring",), "multicasts": ("tree",)}
    one, other, _ = status(reply(A, disk=DiskSpace(5, 9), **newer), reply(B)).servers
    expected = {**newer, "disk_free_bytes": 5}
    assert {name: getattr(one, name) for name in expected} == expected
    assert [getattr(other, name) for name in expected] == [None] * 4


@pytest.mark.parametrize(
    ("role", "shown", "unchecked"),
    [("learner", "learner", 1), ("unreachable", "unreachable", 0), ("", "unreachable", 0)],
)
def test_silent_server_is_unchecked_only_if_the_cluster_is_in_contact(role, shown, unchecked):
    found = cluster_status([reply(A, servers=(A, replace(C, role=role)))], {}, {1: "tcp"})
    assert (found.servers[1].role, len(found.unchecked)) == (shown, unchecked)


@pytest.mark.parametrize(
    ("server", "clock_us", "ahead_us"), [(A, 70, 30), (A, 130, -30), (B, 70, None)]
)
def test_log_time_is_compared_with_the_leaders_clock(server, clock_us, ahead_us):
    assert status(reply(server, clock_us=clock_us, time_us=100)).time_ahead_us == ahead_us


def test_known_servers_show_what_the_client_has_heard():
    heard = Server(2, "a", Dialed(B.address, 0), role="follower", leaderless_since=70, lag=1)
    reported = Server(1, "b", reported_address=A.address, role="unreachable", suspect=True)
    assert known_servers([reported, heard, Server(3, "c")], 2, 100, lambda address: "tcp") == (
        KnownServer(2, "a", B.address, "follower", None, 1, 30, True, True, "tcp"),
        KnownServer(1, "b", A.address, "unreachable", None, None, 0, False, False, suspect=True),
        KnownServer(3, "c", None, "", None, None, 0, True, False),
    )


# --- Warnings ---------------------------------------------------------------------------------


def test_each_server_reports_its_log_problem_but_a_warning_appears_once():
    log = replace(LOG, warnings=("no fsync",))
    found = status(reply(A, log=log), reply(B, log=replace(log, problem="refused")), reply(C))
    assert (found.log, found.log_warnings) == ("the log", ("no fsync",))
    assert found.log_problems == ("b cannot use the log: refused",)


def test_fork_is_reported_with_the_addresses_that_are_known():
    (message,) = status(reply(A, forks=(B, replace(C, address=None))), reply(B)).forks
    assert "a and b at 127.0.0.1:2, c have the same cluster id" in message


@pytest.mark.parametrize(
    ("total", "threshold"), [(100 << 20, 32 << 20), (5_000 << 20, 500 << 20), (1 << 40, 1 << 30)]
)
def test_disk_is_low_below_a_tenth_of_its_size_within_bounds(total, threshold):
    enough, low = DiskSpace(threshold, total), DiskSpace(threshold - 1, total)
    (message,) = status(reply(C), reply(A, disk=enough), reply(B, disk=low)).low_disk
    assert message.startswith("the disk of b is nearly full")


def test_sizes_are_shown_in_gigabytes_from_one_gigabyte():
    assert [size_text(10**9 - 1), size_text(10**9)] == ["999 MB", "1.0 GB"]


def test_limits_are_reported_from_80_percent_by_the_furthest_member_that_reports_any():
    uses = (LimitUse("low", 799, 1_000), LimitUse("high", 800, 1_000), LimitUse("zero", 0, 0))
    blank = reply(C, role="blank", limit_use=(LimitUse("outdated", 1, 1),))
    assert status(reply(A), reply(B, applied=8, limit_use=uses), blank).filling_limits == (
        "the limit high is 80% used (800 of 1,000)",
        "the limit zero is 100% used (0 of 0)",
    )


@pytest.mark.parametrize(
    ("leader", "other", "words"),
    [
        ({}, {}, "b has different limits from a"),
        ({}, {"leader": 0}, "b is excluded because its limits differ from those of a"),
        ({"log": LOG}, {"leader": 0}, "b has different limits from a"),
        ({}, {"protocol": Since.LIMIT_CHANGES - 1}, None),
        (
            {"protocol": Since.LIMIT_CHANGES - 1},
            {"protocol": 0},
            "b is excluded because its limits differ from those of a",
        ),
        ({}, {"limits": ()}, None),
    ],
)
def test_other_limits_are_reported_unless_a_server_is_joining(leader, other, words):
    current = {"clock_us": 1, "protocol": Since.LIMIT_CHANGES}
    found = status(
        reply(A, **current | leader), reply(B, **current | {"limits": ((0, 7),)} | other)
    )
    expected = (f"{words}: lines_per_command is 5000 at a and 7 at b",) if words else ()
    assert found.other_limits == expected


# --- Keys -------------------------------------------------------------------------------------


def test_key_that_most_servers_encrypt_with_comes_first():
    old, new = KeyInUse(b"\x01", ()), KeyInUse(b"\x02", ())
    found = status(reply(A, keys=(new, old)), reply(B, keys=(old, new)), reply(C, keys=(new,)))
    assert found.keys == (
        KeyStatus("02", ("a", "b", "c"), ("a", "c"), (), frozenset({1, 2, 3}), frozenset({1, 3})),
        KeyStatus("01", ("a", "b"), ("b",), (), frozenset({1, 2}), frozenset({2})),
    )


@pytest.mark.parametrize(("silent_s", "users"), [(30, ("till",)), (31, ())])
def test_client_counts_as_a_user_of_its_previous_key_for_30_seconds(silent_s, users):
    new = KeyInUse(b"\x02", (KeyUser("till", "", 0),))
    old = KeyInUse(b"\x01", (KeyUser("till", "", silent_s),))
    assert [key.clients for key in status(reply(A, keys=(new, old))).keys] == [("till",), users]


@pytest.mark.parametrize(
    ("silent_s", "text"),
    [
        (59, "till"),
        (60, "till (1 min ago)"),
        (7_199, "till (119 min ago)"),
        (7_200, "till (2 h ago)"),
        (48 * 3_600 - 1, "till (47 h ago)"),
        (48 * 3_600, "till (2 days ago)"),
    ],
)
def test_time_since_a_keys_last_use_is_shown_in_a_fitting_unit(silent_s, text):
    key = KeyInUse(b"\x01", (KeyUser("till", "", silent_s),))
    assert status(reply(A, keys=(key,))).keys[0].clients == (text,)


@pytest.mark.parametrize(("clients", "rest"), [(12, ""), (13, " and 1 more")])
def test_only_twelve_users_of_a_key_are_named(clients, rest):
    assert KeyStatus("01", (), (), ("x",) * clients).clients_text == ", ".join("x" * 12) + rest


# --- Plugins ----------------------------------------------------------------------------------


def beginnings(messages):
    return [message.partition(". ")[0].partition(";")[0] for message in messages]


def test_servers_are_listed_by_the_plugins_that_they_report():
    found = status(
        reply(C), reply(B, election="ring", multicast="tree"), reply(A, multicast="fanout")
    )
    assert beginnings(found.mixed_plugins) == [
        "the servers use different elections: bully (a, c), ring (b)",
        "the servers use different multicasts: fanout (a), tree (b)",
    ]
    assert status(reply(A, multicast="tree"), reply(B)).mixed_plugins == ()


def test_server_that_has_not_applied_a_switch_yet_does_not_count_as_differing():
    switched = reply(B, election="ring", chosen_election="ring", plugin_problems=("ring failed",))
    found = status(reply(A, applied=8, plugin_problems=("outdated",)), switched)
    assert beginnings(found.mixed_plugins) == ["on b, ring failed"]
    assert found.chosen_plugins == (
        "the cluster's election is ring, selected with `distinv switch`",
    )


def test_on_a_shared_log_only_failures_of_plugins_count():
    failing = reply(B, log=LOG, election="ring", plugin_failures=("an observer failed",))
    assert beginnings(status(reply(A, log=LOG), failing).mixed_plugins) == [
        "on b, an observer failed"
    ]


def test_failed_multicast_is_reported():
    found = status(reply(A), reply(B, multicast="tree", multicast_failed=True))
    assert beginnings(found.mixed_plugins) == [
        "the multicast tree has failed on b, which now uses its links instead"
    ]


def test_plugin_is_missing_only_on_servers_that_list_their_plugins():
    found = status(
        reply(A, elections=("bully", "ring"), multicasts=("fanout",)),
        reply(B, elections=("bully",), multicasts=("fanout", "tree")),
        reply(C),
    )
    assert beginnings(found.missing_plugins) == [
        "the election ring is not installed on b",
        "the multicast tree is not installed on a",
    ]
