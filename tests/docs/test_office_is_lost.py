"""The manual's commands for a branch and a lost office, in two networks that share no broadcast."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from distinv.testing.torture.faults.privileges import (
    NotPermitted,
    name_of,
    require_root,
    run_command,
    try_command,
)

MANUAL = Path(__file__).parents[2] / "docs" / "run"
OLD_OFFICE = {"old-1": "10.0.0.5", "old-2": "10.0.0.6", "old-3": "10.0.0.7"}
NEW_OFFICE = {"office-1": "10.0.0.15", "office-2": "10.0.0.16", "office-3": "10.0.0.17"}
HOSTS = {**OLD_OFFICE, **NEW_OFFICE, "pc": "10.0.0.20", "branch-1": "10.1.0.5", "till": "10.1.0.20"}
PATIENCE_S = 90


def command_in(page: str, heading: str, words: str) -> str:
    """Return the arguments of the first command after a heading that contains `words`."""
    section = (MANUAL / page).read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    commands: list[str] = re.findall(r"(?:`|\$ )distinv ([^`\n]+)", section)
    return next(command for command in commands if words in command)


def step(words: str) -> str:
    return command_in("recovery.md", "The office is lost", words)


def ip(host: str, arguments: str) -> None:
    run_command("ip", "-n", name_of(host), *arguments.split())


def build_networks(stack: ExitStack) -> None:
    """Give each host a namespace, and connect it to one of a router's two bridges."""
    require_root("ip")
    for host in ("router", *HOSTS):
        run_command("ip", "netns", "add", name_of(host))
        stack.callback(try_command, "ip", "netns", "del", name_of(host))
        ip(host, "link set lo up")
    forward = "echo 1 > /proc/sys/net/ipv4/ip_forward"
    run_command("ip", "netns", "exec", name_of("router"), "sh", "-c", forward)
    for subnet in ("10.0.0", "10.1.0"):
        ip("router", f"link add br{subnet} up type bridge")
        ip("router", f"address add {subnet}.1/24 dev br{subnet}")
    for host, address in HOSTS.items():
        subnet = address.rpartition(".")[0]
        ip(host, f"link add eth0 type veth peer name {host} netns {name_of('router')}")
        ip("router", f"link set {host} master br{subnet} up")
        ip(host, f"address add {address}/24 broadcast + dev eth0")
        ip(host, "link set eth0 up")
        ip(host, f"route add default via {subnet}.1")


class Chain:
    """Runs `distinv` on the hosts of the office and the branch."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder = folder
        self._stack = stack
        self._servers: dict[str, subprocess.Popen[str]] = {}

    def _start(self, host: str, arguments: str, **streams: Any) -> subprocess.Popen[str]:
        command = ["ip", "netns", "exec", name_of(host), sys.executable, "-m", "distinv"]
        variables = {"DISTINV_CLUSTER": "shop", "DISTINV_KEY": "shop.key", "DISTINV_SERVERS": ""}
        process = subprocess.Popen(
            [*command, *arguments.split()],
            cwd=self._folder,
            env=os.environ | variables,
            text=True,
            **streams,
        )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def serve(self, host: str, arguments: str) -> None:
        with (self._folder / f"{host}.log").open("w") as log:
            self._servers[host] = self._start(host, arguments, stdout=log, stderr=log)

    def log(self, host: str) -> str:
        return (self._folder / f"{host}.log").read_text()

    def switch_off(self, *hosts: str) -> None:
        for host in hosts:
            self._servers[host].kill()
            self._servers[host].wait()

    def attempt(self, host: str, arguments: str) -> tuple[int, str]:
        process = self._start(host, arguments, stdout=subprocess.PIPE)
        output, _ = process.communicate(timeout=PATIENCE_S)
        return process.returncode, output

    def run(self, host: str, arguments: str) -> str:
        status, output = self.attempt(host, arguments)
        assert status == 0, output
        return output

    def wait_for(self, host: str, holds: Callable[[Any], object], options: str = "") -> None:
        """Repeat `distinv status` until its result satisfies `holds`."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            _, output = self.attempt(host, f"status --json {options}")
            status = json.loads(output or "{}")
            if status.get("leader") and holds(status):
                return
            assert time.monotonic() < deadline, output


@pytest.fixture
def chain(tmp_path: Path) -> Iterator[Chain]:
    with ExitStack() as stack:
        try:
            build_networks(stack)
        except NotPermitted as reason:
            pytest.skip(str(reason))
        yield Chain(tmp_path, stack)


def voters(status: Any) -> set[str]:
    return {server["name"] for server in status["servers"] if server["votes"]}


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
