"""Hosts in network namespaces, on two networks that share no broadcast."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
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

PATIENCE_S = 90


def ip(host: str, arguments: str) -> None:
    run_command("ip", "-n", name_of(host), *arguments.split())


def build_networks(stack: ExitStack, hosts: dict[str, str]) -> None:
    """Give each host a namespace, and connect it to one of a router's two bridges."""
    require_root("ip")
    for host in ("router", *hosts):
        run_command("ip", "netns", "add", name_of(host))
        stack.callback(try_command, "ip", "netns", "del", name_of(host))
        ip(host, "link set lo up")
    forward = "echo 1 > /proc/sys/net/ipv4/ip_forward"
    run_command("ip", "netns", "exec", name_of("router"), "sh", "-c", forward)
    for subnet in ("10.0.0", "10.1.0"):
        ip("router", f"link add br{subnet} up type bridge")
        ip("router", f"address add {subnet}.1/24 dev br{subnet}")
    for host, address in hosts.items():
        subnet = address.rpartition(".")[0]
        ip(host, f"link add eth0 type veth peer name {host} netns {name_of('router')}")
        ip("router", f"link set {host} master br{subnet} up")
        ip(host, f"address add {address}/24 broadcast + dev eth0")
        ip(host, "link set eth0 up")
        ip(host, f"route add default via {subnet}.1")


class Chain:
    """Runs `distinv` on hosts, with the cluster `shop` and by default its key."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder = folder
        self._stack = stack
        self.key = "shop.key"
        self._servers: dict[str, subprocess.Popen[str]] = {}

    def start(self, host: str, arguments: str, **streams: Any) -> subprocess.Popen[str]:
        command = ["ip", "netns", "exec", name_of(host), sys.executable, "-m", "distinv"]
        variables = {"DISTINV_CLUSTER": "shop", "DISTINV_SERVERS": ""}
        if self.key:
            variables["DISTINV_KEY"] = self.key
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
            self._servers[host] = self.start(host, arguments, stdout=log, stderr=log)

    def log(self, host: str) -> str:
        return (self._folder / f"{host}.log").read_text()

    def switch_off(self, *hosts: str) -> None:
        for host in hosts:
            self._servers[host].kill()
            self._servers[host].wait()

    def attempt(self, host: str, arguments: str) -> tuple[int, str]:
        process = self.start(host, arguments, stdout=subprocess.PIPE)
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


@contextmanager
def open_chain(folder: Path, hosts: dict[str, str]) -> Iterator[Chain]:
    """Yield a `Chain` for hosts with these addresses, or skip the test."""
    with ExitStack() as stack:
        try:
            build_networks(stack, hosts)
        except NotPermitted as reason:
            pytest.skip(str(reason))
        yield Chain(folder, stack)


def voters(status: Any) -> set[str]:
    return {server["name"] for server in status["servers"] if server["votes"]}
