"""The manual's commands for a branch and a lost office, in two networks that share no broadcast."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hosts import Chain, open_chain, voters

MANUAL = Path(__file__).parents[2] / "docs" / "run"
OLD_OFFICE = {"old-1": "10.0.0.5", "old-2": "10.0.0.6", "old-3": "10.0.0.7"}
NEW_OFFICE = {"office-1": "10.0.0.15", "office-2": "10.0.0.16", "office-3": "10.0.0.17"}
HOSTS = {**OLD_OFFICE, **NEW_OFFICE, "pc": "10.0.0.20", "branch-1": "10.1.0.5", "till": "10.1.0.20"}


def command_in(page: str, heading: str, words: str) -> str:
    """Return the arguments of the first command after a heading that contains `words`."""
    section = (MANUAL / page).read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    commands: list[str] = re.findall(r"(?:`|\$ )distinv ([^`\n]+)", section)
    return next(command for command in commands if words in command)


def step(words: str) -> str:
    return command_in("recovery.md", "The office is lost", words)


@pytest.fixture
def chain(tmp_path: Path) -> Iterator[Chain]:
    with open_chain(tmp_path, HOSTS) as chain:
        yield chain


def has_current_copy(status: Any) -> bool:
    return [(copy["name"], copy["lag"]) for copy in status["copies"]] == [("branch-1", 0)]


def start_old_office(chain: Chain) -> None:
    for host in OLD_OFFICE:
        chain.serve(host, f"serve --data {host} --expect 3")


def join_new_server(chain: Chain, host: str) -> None:
    chain.serve(host, step(f"--data {host}"))
    chain.wait_for("till", lambda status: host in [each["name"] for each in status["servers"]])


@pytest.mark.slow
def test_new_office_is_discovered_and_reports_the_old_one(chain: Chain) -> None:
    serve_branch = command_in("deployment.md", "Branches", "serve")
    chain.run("pc", "keygen shop.key")
    start_old_office(chain)
    chain.serve("branch-1", serve_branch)
    chain.wait_for("pc", has_current_copy)
    chain.run("pc", "items put MUG --name Mug")
    chain.run("till", "receive MUG=10")
    chain.wait_for("pc", has_current_copy)

    chain.switch_off(*OLD_OFFICE, "branch-1")
    chain.run("branch-1", step("--force"))
    chain.serve("branch-1", step("--never-vote"))
    chain.run("pc", f"ship MUG=3 --timeout 60 --discovery beacon --servers {HOSTS['branch-1']}")
    for host in NEW_OFFICE:
        join_new_server(chain, host)
    chain.wait_for("till", lambda status: len(voters(status)) == 3)
    chain.run("pc", step("remove"))
    chain.wait_for("pc", lambda status: voters(status) == set(NEW_OFFICE))
    chain.switch_off("branch-1")
    chain.serve("branch-1", step(NEW_OFFICE["office-1"]))
    chain.wait_for("pc", has_current_copy)
    for host in ("pc", "till"):
        assert json.loads(chain.run(host, "level MUG --json"))["on_hand"] == 7
    new_office = f"--servers {NEW_OFFICE['office-1']}"
    chain.run("pc", f"status --check {new_office}")

    start_old_office(chain)
    chain.wait_for("pc", lambda status: status["namesakes"], new_office)
    assert any("another cluster is also named" in chain.log(host) for host in NEW_OFFICE)
