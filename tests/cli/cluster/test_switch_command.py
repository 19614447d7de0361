"""Output and errors of `distinv switch`."""

from collections.abc import Iterator

import pytest
from anyio.from_thread import start_blocking_portal
from support.cli.command_line import CommandLine

from distinv.testing.processes import ServerProcesses


@pytest.fixture(scope="module")
def one_server(quick_program: tuple[str, str]) -> Iterator[ServerProcesses]:
    """A server for this module alone, because a switch is permanent."""
    processes = ServerProcesses(1, cluster="switch", program=quick_program)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(processes):
        yield processes


@pytest.mark.slow
def test_switch_reports_what_it_changed(shop: CommandLine) -> None:
    ran = shop("switch", "--election", "ring", "--multicast", "fanout")
    assert (ran.status, ran.err) == (0, "")
    assert ran.out == "switched to the election ring and the multicast fanout\n"
    assert shop("status", "--json").json["election"] == "ring"
    for command in "status", "doctor":
        assert "the cluster's election is ring, selected with" in shop(command).out
    ran = shop("switch", "--election", "bully", "--json")
    assert ran.json == {"done": "switched to the election bully", "warnings": []}


@pytest.mark.slow
def test_switch_rejects_a_missing_or_unknown_name(shop: CommandLine) -> None:
    ran = shop("switch")
    assert (ran.status, "pass --election, --multicast or both" in ran.err) == (2, True)
    ran = shop("switch", "--multicast", "tree")
    assert ran.status != 0
    assert "the multicast 'tree' is not installed on " in ran.err
    assert ran.err.endswith("choose one of: fanout, group\n")
