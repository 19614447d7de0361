"""Output and errors of `distinv limits`."""

from collections.abc import Iterator

import pytest
from anyio.from_thread import start_blocking_portal
from support.cli.command_line import CommandLine

from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def one_server(quick_program: tuple[str, str]) -> Iterator[ServerProcesses]:
    """A server for this module alone, because a change is permanent."""
    processes = ServerProcesses(1, program=quick_program, arguments=("--limit", "counts_max=7"))
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(processes):
        yield processes


def test_limits_shows_and_changes_the_shared_limits(shop: CommandLine) -> None:
    assert {"counts_max=7", "keys_max=inf"} < set(shop("limits").out.splitlines())
    assert shop("limits", "locations_max=inf").out == "locations_max=inf\n"
    assert shop("limits", "--json").json["counts_max"] == 7


def test_limits_forgets_keys_only_with_yes(shop: CommandLine) -> None:
    ran = shop("limits", "keys_kept_us=90")
    assert (ran.status != 0, "confirm with --yes" in ran.err) == (True, True)
    assert shop("limits", "--json").json["keys_kept_us"] > 90
    assert shop("limits", "keys_kept_us=90", "--yes").out == "keys_kept_us=90\n"


def test_limits_rejects_a_per_server_limit(shop: CommandLine) -> None:
    ran = shop("limits", "page_rows=5")
    assert (ran.status, "'page_rows' is not a shared limit" in ran.err) == (2, True)
