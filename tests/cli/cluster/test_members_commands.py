"""Output and errors of `distinv promote`, `remove`, `leave` and `hand-over`."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from types import SimpleNamespace
from typing import Any

import pytest
from anyio.from_thread import BlockingPortal, start_blocking_portal
from attrs import frozen
from support.cli.command_line import CommandLine, Ran
from support.polling import eventually_blocking

from distinv.cli.cluster.members import leader_id, wait_for_successor
from distinv.client.availability import NO_SERVER_ADVICE
from distinv.testing.ports import free_port
from distinv.testing.processes import ServerProcesses


@frozen
class Cluster:
    """A cluster of three voters and a learner, with a command runner for it."""

    portal: BlockingPortal
    processes: ServerProcesses
    run: CommandLine

    def servers(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.run("status", "--json").json["servers"]
        return found

    def named(self, role: str, *, votes: bool = True) -> list[str]:
        return [
            each["name"]
            for each in self.servers()
            if (each["role"], each["votes"]) == (role, votes)
        ]

    def settled(self) -> bool:
        return len(self.named("leader")) == 1 and len(self.named("follower")) == 2


Four = Callable[[], tuple[BlockingPortal, ServerProcesses]]


@pytest.fixture(scope="module")
def four(quick_program: tuple[str, str]) -> Iterator[Four]:
    """Return the shared servers, replacing them if one has left, so tests run in any order."""
    with start_blocking_portal() as portal, ExitStack() as stack:
        started: list[ServerProcesses] = []

        def complete() -> tuple[BlockingPortal, ServerProcesses]:
            if not started or len(started[-1].running) < 4:
                new = ServerProcesses(4, cluster="members", expect=3, program=quick_program)
                started.append(stack.enter_context(portal.wrap_async_context_manager(new)))
            return portal, started[-1]

        yield complete


@pytest.fixture
def cluster(four: Four, capsys: pytest.CaptureFixture[str]) -> Cluster:
    portal, processes = four()
    cluster = Cluster(portal, processes, CommandLine(capsys, *processes.client_arguments))
    eventually_blocking(cluster.settled)
    return cluster


def one_line(ran: Ran) -> str:
    """Check that standard error has exactly one line, and return its message."""
    assert ran.err.startswith("distinv: ")
    assert ran.err.count("\n") == 1
    return ran.err.removeprefix("distinv: ").rstrip("\n")


@pytest.mark.slow
@pytest.mark.parametrize("order", ["promote", "remove", "leave", "hand-over"])
def test_admin_commands_reject_an_unknown_server(order: str, cluster: Cluster) -> None:
    ran = cluster.run(order, "nobody", "--json")
    assert ran.status == 1
    message = one_line(ran)
    assert message.startswith("There is no server 'nobody' in this cluster. Its servers are ")
    assert ran.json == {"error": {"code": "not_found", "message": message, "retryable": False}}
    for server in cluster.processes.servers:
        assert server.name in message


@pytest.mark.slow
def test_hand_over_transfers_leadership(cluster: Cluster) -> None:
    (leader,) = cluster.named("leader")
    done = cluster.run("hand-over")
    assert done.status == 0
    assert done.err == ""
    other = done.out.removesuffix(" is the leader\n")
    assert other in {server.name for server in cluster.processes.servers} - {leader}
    done = cluster.run("hand-over", leader, "--json")
    assert done.json == {"done": f"{leader} is the leader"}
    assert cluster.run("hand-over", leader).out == f"{leader} is the leader\n", (
        "it was the leader already"
    )
    assert cluster.named("leader") == [leader]


class _Followers:
    """Fake client that reports a scripted sequence of leaders."""

    def __init__(self, *leaders: str | None) -> None:
        self.leaders = [*leaders]

    async def cluster(self) -> SimpleNamespace:
        servers = [SimpleNamespace(name=f"s{number}", node=number) for number in (1, 2, 3)]
        return SimpleNamespace(leader=self.leaders.pop(0), servers=servers)


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("successor", "leaders", "reported"),
    [
        (None, ("s1", None, "s1", "s3"), "s3 is the leader"),
        ("s2", ("s1", "s2"), "s2 is the leader"),
        (3, (None, "s1", "s3"), "s3 is the leader"),
        ("s1", ("s1",), "s1 is the leader"),
    ],
)
async def test_hand_over_does_not_report_the_previous_leader(
    successor: str | int | None, leaders: tuple[str | None, ...], reported: str
) -> None:
    """Right after a transfer, some servers still name the previous leader."""
    followers: Any = _Followers(*leaders)
    assert await wait_for_successor(followers, successor, 1) == reported


def test_leader_is_identified_although_all_names_are_equal() -> None:
    roles = enumerate(["follower", "leader", "follower"], 1)
    servers = [SimpleNamespace(name="distinv", node=node, role=role) for node, role in roles]
    assert leader_id(SimpleNamespace(leader="distinv", servers=servers)) == 2


@pytest.mark.slow
def test_hand_over_to_a_learner_is_rejected(cluster: Cluster) -> None:
    eventually_blocking(lambda: len(cluster.named("learner", votes=False)) == 1)
    (learner,) = cluster.named("learner", votes=False)
    ran = cluster.run("hand-over", learner)
    assert ran.status == 2
    assert one_line(ran) == f"{learner} has no vote and cannot lead: promote it first"


@pytest.mark.slow
def test_server_can_be_given_by_its_id(cluster: Cluster) -> None:
    (leader,) = (each for each in cluster.servers() if each["role"] == "leader")
    node = f"{leader['node']:016x}"
    assert cluster.run("promote", node).out == f"{node} is now a voter\n"
    assert cluster.run("promote", "0123456789abcdef").status == 1
    assert cluster.run("promote", "0123456789abcdeg").status == 1


@pytest.mark.slow
def test_shrinking_to_one_voter_requires_yes(cluster: Cluster) -> None:
    """This runs after the other four-server tests, which would otherwise need new servers."""
    eventually_blocking(lambda: len(cluster.named("learner", votes=False)) == 1)
    (learner,) = cluster.named("learner", votes=False)
    done = cluster.run("remove", learner, "--json")
    assert done.json == {"done": f"{learner} is no longer a voter"}
    leaving = cluster.named("follower")[0]
    for order in ("remove", "leave"):
        ran = cluster.run(order, leaving, "--json")
        assert ran.status == 2
        message = one_line(ran)
        assert message.startswith(
            "this would leave only one voter: the other servers would be learners"
        )
        assert "--yes" in message
        assert ran.json["error"]["code"] == "invalid_request"
    assert cluster.settled(), "nothing was changed"
    done = cluster.run("leave", leaving, "--yes")
    assert done.status == 0
    assert done.out == f"{leaving} has left the cluster and is stopping\n"
    process = cluster.processes[leaving]
    assert cluster.portal.call(process.wait_ended) == 0
    eventually_blocking(lambda: len(cluster.named("leader")) == 1)
    assert cluster.named("follower") == []


@pytest.mark.parametrize("order", ["remove", "leave"])
def test_last_server_cannot_leave_or_be_removed(
    order: str, one_server: ServerProcesses, shop: CommandLine
) -> None:
    (server,) = one_server.servers
    ran = shop(order, server.name, "--yes", "--json")
    assert ran.status == 2
    message = one_line(ran)
    assert message.startswith(
        "cannot remove the only server that can vote. Start another server first, or simply stop"
    )
    assert ran.json["error"]["message"] == message


@pytest.mark.slow
def test_hand_over_fails_without_another_voter(shop: CommandLine) -> None:
    ran = shop("hand-over")
    assert ran.status == 2
    assert one_line(ran).startswith("no other voter is available to take over")


@pytest.mark.slow
@pytest.mark.parametrize("order", ["promote", "remove", "leave"])
def test_membership_commands_require_a_server_argument(order: str, distinv: CommandLine) -> None:
    ran = distinv(order, "--cluster", "shop")
    assert ran.status == 2
    assert "required: SERVER" in ran.err


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [("promote", "a"), ("leave", "a"), ("hand-over",)])
def test_admin_commands_report_an_unreachable_cluster(
    arguments: tuple[str, ...], distinv: CommandLine
) -> None:
    nowhere = ("--cluster", "no-such", "--beacon-port", str(free_port()), "--timeout", "0.3")
    ran = distinv(*arguments, *nowhere, "--json")
    assert ran.status == 3
    assert one_line(ran) == f"No server of the cluster 'no-such' answers. {NO_SERVER_ADVICE}"
    assert ran.json["error"]["code"] == "no_server"
    assert ran.json["error"]["retryable"] is True
