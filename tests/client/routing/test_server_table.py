"""The rules of a client's table of servers."""

import pytest
from support.client.routing_kit import ELSEWHERE, T, at, info

from distinv.client.routing.servers import Dialed, Server, ServerTable
from distinv.entry import NO_BALLOT, Ballot


def table_of(*nodes: int, servers_max: int = 8) -> ServerTable:
    table = ServerTable(servers_max)
    for node in nodes:
        table.add_seen(node, at(node), f"s{node}", T)
    return table


def nodes(table: ServerTable) -> list[int]:
    return [server.node for server in table.all()]


def test_connection_equals_only_itself() -> None:
    one, other = Dialed(at(1), T), Dialed(at(1), T)
    assert [one == each for each in (one, other, at(1))] == [True, False, False]
    assert [one != each for each in (one, other, at(1))] == [False, True, True]


def test_server_counts_as_seen_up_to_the_time_of_its_last_message() -> None:
    assert not Server(1).seen_since(0)
    assert Server(1, heard_at=T).seen_since(T)
    assert not Server(1, heard_at=T).seen_since(T + 1)


def test_server_is_hidden_only_if_it_was_looked_for_and_never_heard() -> None:
    assert Server(1, explored_at=T).is_hidden
    assert not Server(1).is_hidden
    assert not Server(1, source_address=at(1), explored_at=T).is_hidden


@pytest.mark.parametrize(
    ("address", "is_taken"),
    [
        (("192.0.2.9", 1), True),
        (("192.0.2.9", 65535), True),
        (("192.0.2.9", 0), False),
        (("192.0.2.9", 65536), False),
        (("0.0.0.0", 4747), False),
        (("::", 4747), False),
        (("", 4747), False),
        (None, False),
    ],
)
def test_reported_address_is_taken_only_if_a_client_could_use_it(address, is_taken) -> None:
    table = table_of()
    table.add_reported(1, at(1))
    assert table.add_reported(1, address).address == (address if is_taken else at(1))


def test_server_is_found_at_its_source_address_rather_than_the_reported_one() -> None:
    table = table_of(1)
    table.add_reported(2, None)
    server = table.add_seen(3, Dialed(ELSEWHERE, T), "", T)
    table.add_reported(3, at(3))
    assert table.at(ELSEWHERE) == table.at(Dialed(ELSEWHERE, T)) == [server]
    assert table.at(at(3)) == []


def test_name_changes_only_to_another_name() -> None:
    table = table_of(1)
    assert table.add_seen(1, at(1), "", T).name == "s1"
    assert table.add_reported(1, at(1)).name == "s1"
    assert table.add_reported(1, at(1), "north").name == "north"
    assert table.add_seen(1, at(1), "south", T).name == "south"


def test_lag_is_measured_from_the_highest_commit_reported() -> None:
    table = table_of(1)
    server, lags = table.get(1), []
    for commit in (0, 10, 7, 12):
        table.update_lag(server, commit)
        lags.append(server.lag)
    assert lags == [0, 0, 3, 0]


def test_full_table_forgets_the_longest_silent_server_but_never_the_leader() -> None:
    table = table_of(1, 2, 3, 4, servers_max=4)
    table.learn_leader(1, None)
    table.get(2).heard_at, table.get(3).heard_at = T + 1, T
    table.add_reported(5, None).heard_at = T + 2
    assert nodes(table) == [1, 2, 3, 5]
    table.add_reported(6, None)
    assert nodes(table) == [1, 2, 5, 6]


def test_removing_a_server_clears_the_leader_only_if_it_led() -> None:
    table = table_of(1, 2, 3)
    table.learn_leader(1, None)
    table.remove(2)
    assert (nodes(table), table.leader) == ([1, 3], 1)
    table.remove(1)
    assert (nodes(table), table.leader) == ([3], None)


def test_list_replaces_all_servers_but_the_kept_ones() -> None:
    table = table_of(1, 2, 3)
    table.replace((), (), T)
    assert nodes(table) == [1, 2, 3]
    table.replace((info(3), info(4, "learner", lag=5, suspect=True)), (1, None), T)
    assert nodes(table) == [1, 3, 4]
    assert table.get(3).source_address == at(3)
    new = table.get(4)
    assert (new.name, new.address, new.role) == ("s4", at(4), "learner")
    assert (new.votes, new.lag, new.suspect) == (True, 5, True)


def test_overlong_list_is_cut_at_the_limit() -> None:
    table = table_of(servers_max=2)
    table.replace((info(1), info(2), info(3)), (), T)
    assert nodes(table) == [1, 2]


def test_list_changes_the_time_without_leader_only_if_it_knows_it() -> None:
    table, found = table_of(), []
    for no_quorum_us in (40, None, 0):
        table.replace((info(1, no_quorum_us=no_quorum_us),), (), T)
        found.append(table.get(1).leaderless_since)
    assert found == [T - 40, T - 40, None]


@pytest.mark.parametrize("before", ["unreachable", "follower"])
@pytest.mark.parametrize("after", ["unreachable", "follower"])
def test_hidden_server_gets_a_new_chance_only_when_it_comes_back(before, after) -> None:
    table = table_of()
    table.replace((info(1, before),), (), T)
    table.get(1).explored_at = T
    table.replace((info(1, after),), (), T)
    assert table.get(1).is_hidden == ((before, after) != ("unreachable", "follower"))


@pytest.mark.parametrize(
    ("leader", "ballot", "is_news", "expected"),
    [
        (1, Ballot(5, 1), False, (1, Ballot(5, 1))),
        (1, Ballot(6, 1), True, (1, Ballot(6, 1))),
        (2, Ballot(5, 1), True, (2, Ballot(5, 1))),
        (2, Ballot(4, 2), False, (1, Ballot(5, 1))),
        (1, None, False, (1, Ballot(5, 1))),
        (2, None, True, (2, Ballot(5, 1))),
    ],
)
def test_leader_report_counts_unless_its_ballot_is_outdated(
    leader, ballot, is_news, expected
) -> None:
    table = table_of()
    table.learn_leader(1, Ballot(5, 1))
    assert table.learn_leader(leader, ballot) is is_news
    assert (table.leader, table.ballot) == expected


def test_cleared_table_keeps_nothing_of_the_old_cluster() -> None:
    table = table_of(1)
    table.learn_leader(1, Ballot(5, 1))
    table.update_lag(table.get(1), 10)
    table.clear()
    assert (len(table), table.leader, table.ballot) == (0, None, NO_BALLOT)
    table.update_lag(table.add_reported(2, None), 3)
    assert table.get(2).lag == 0


def test_live_servers_rank_as_leader_follower_leaderless_and_avoided() -> None:
    table = table_of(1, 2, 3, 4, 5)
    table.learn_leader(4, None)
    for server, follows in zip(table.all(), (4, 0, 4, 4, 4)):
        server.follows, server.heard_at = follows, T
    table.get(5).heard_at = T - 1
    assert table.best_alive(T, avoid=4).node == 1
    for expected in (4, 3, 2, 1):
        assert table.best_alive(T, avoid=1).node == expected
        table.remove(expected)
    assert table.best_alive(T, avoid=1) is None
