"""A reader who starts a real shop, and tries the manual's experiments beside it.

test_own_shop.py runs this program in an empty directory. The pages' commands use fixed ports and
cluster names, so the program needs a network namespace of its own.
"""

import os
import re
import runpy
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from documents import DOCS, ROOT, sections
from support.polling import eventually_blocking

from distinv import PermissionDenied, Unavailable
from distinv.sync import InventoryClient

QUICK_START = ROOT / "docs/start/quickstart.md"
GROWING = ROOT / "docs/run/growing.md"
OWN_SHOP = ("starting-a-shop",)
"""The sections that are meant to change the reader's shop."""
INSTALLATION = ("quick-start", "installation", "adding-distinv-to-your-application")
EXPERIMENTS_IN_GUIDES = (
    ("use/testing.md", "starting-a-trial-cluster"),
    ("run/deployment.md", "embedding-a-server"),
    ("use/testing.md", "resetting-a-development-cluster"),
    ("use/inventory.md", "using-distinv-without-servers"),
    ("run/deployment.md", "running-on-several-machines"),
)
WALKS = (
    sections(ROOT / "README.md"),
    sections(QUICK_START),
    {anchor: sections(DOCS / page)[anchor] for page, anchor in EXPERIMENTS_IN_GUIDES},
    sections(ROOT / "examples/README.md"),
)
"""The sections that the reader follows, by anchor. The servers of each walk stop at its end."""
OWN_DIRECTORIES = ("shop", "backups", "node-1")
"""A shop's directories. Earlier editions of the quick start put its data in `node-1`."""
MEMBER_ROLES = ("leader", "follower", "learner")
DEADLINE_S = 120

_BLOCK = re.compile(r"^```(?P<language>\w+)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
_ROW = re.compile(r"^\| \[`(\w+\.py)`\]\(\w+\.py\) \|(?: `([^`]*)`)?", re.MULTILINE)
_SERVER = re.compile(r"distinv serve .*--data (\S+)|node\.py (\S+)")
_RUNS_UNTIL_STOPPED = re.compile(r"distinv web|watcher\.py|for_sale\.py")
_EMBEDDED = re.compile(r'Cluster\("(\w+)", data_dir="([^"]+)".*cluster\.serve\(\)', re.DOTALL)


def steps(section: str) -> Iterator[tuple[str, str]]:
    """Yield a section's steps, each as "python" and a program, or as "sh" and some commands."""
    found = [*_ROW.finditer(section), *_BLOCK.finditer(section)]
    for block in sorted(found, key=re.Match.start):
        if block.re is _ROW:
            program, arguments = block.groups("")
            yield "sh", f"python examples/{program} {arguments}"
            continue
        match block["language"]:
            case "console":
                yield "sh", "\n".join(re.findall(r"^\$ (.*)", block["text"], re.MULTILINE))
            case "sh":
                yield "sh", block["text"]
            case "python" if "import " in block["text"]:  # The others are fragments.
                yield "python", block["text"]


class Terminals:
    """Runs the pages' commands in the current directory."""

    def __init__(self) -> None:
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self._joining: list[tuple[str, str]] = []

    def start(self, command: str) -> None:
        """Start a program that runs until it is stopped, unless it is running already."""
        if command not in self.running or self.running[command].poll() is not None:
            print("$", command, "&", flush=True)
            self.running[command] = subprocess.Popen(shlex.split(command), stdin=subprocess.DEVNULL)

    def stop(self) -> None:
        for command, process in self.running.items():
            assert process.poll() is None, f"`{command}` has ended"
            process.kill()
            process.wait()
        self.running.clear()

    def run(self, command: str, expected: str = "") -> None:
        """Run a command that must succeed, unless the page shows its error in `expected`."""
        print("$", command, flush=True)
        done = subprocess.run(
            command,
            shell=True,
            input="2*MUG\n\n",  # Only the till reads this.
            stderr=subprocess.PIPE,
            text=True,
            timeout=DEADLINE_S,
        )
        shown = f"$ {command}\n{done.stderr}" in expected and done.stderr
        assert done.returncode == 0 or shown, f"`{command}` failed: {done.stderr}"

    def type(self, commands: str, section: str) -> None:
        if "kill " in commands:  # The page says to wait until the new servers are followers.
            cluster = re.findall(r"--cluster (\S+)", section)[0]
            eventually_blocking(lambda: count_voters(cluster) == 3, DEADLINE_S)
        for command in commands.splitlines():
            if found := _SERVER.search(command):
                self._serve(command, found[1] or found[2])
                continue
            if "distinv init" in command:
                for cluster, name in self._joining:
                    wait_for_start(cluster, name)
            else:
                self._wait_for_servers()
            if _RUNS_UNTIL_STOPPED.search(command):
                self.start(command)
            elif command.startswith("export "):
                os.environ.update(word.split("=", 1) for word in command.split()[1:])
            else:
                if command.startswith("rm "):
                    self.stop()
                self.run(command, section)
        if "--key" not in commands:  # Servers with a key wait for `distinv init`.
            self._wait_for_servers()
        if "kill " in commands:  # The page says to restart the killed server.
            processes = self.running.values()
            eventually_blocking(lambda: any(each.poll() for each in processes), DEADLINE_S)
            for command in list(self.running):
                self.start(command)

    def save_and_run(self, program: str, section: str) -> None:
        if named := re.search(r"Save this program as `(\w+\.py)`", section):
            Path(named[1]).write_text(program, "utf-8")  # The section's next command runs it.
            return
        Path("program.py").write_text(program, "utf-8")
        if found := _EMBEDDED.search(program):
            self.start("python program.py")
            self._joining.append((found[1], found[2]))
            self._wait_for_servers()
        else:
            self.run("python program.py")

    def _serve(self, command: str, directory: str) -> None:
        if named := re.search(r"--cluster (\S+)", command):
            cluster = named[1]
        else:
            cluster = runpy.run_path("examples/node.py")["CLUSTER"]
        # The page shows the command for the first of several machines.
        others = [f"{cluster}-2", f"{cluster}-3"] if "--key" in command else []
        for name in (directory, *others):
            self.start(command.replace(directory, name))
            self._joining.append((cluster, name))

    def _wait_for_servers(self) -> None:
        while self._joining:
            wait_for_server(*self._joining.pop())


def count_voters(cluster: str) -> int:
    with InventoryClient(cluster, timeout=DEADLINE_S) as client:
        return sum(server.votes for server in client.cluster().servers)


def wait_for_start(cluster: str, name: str) -> None:
    """Wait until a server with a key answers, although it has no cluster yet."""

    def answers() -> bool:
        try:
            with InventoryClient(cluster, key=Path(f"{cluster}.key")) as client:
                return name in [server.name for server in client.status(digest=False)]
        except Unavailable, PermissionDenied:  # At first, only the keyless shop may answer.
            return False

    eventually_blocking(answers, DEADLINE_S)


def wait_for_server(cluster: str, name: str) -> None:
    """Wait until a server is a member of the cluster, and the cluster has a leader."""
    key = Path(f"{cluster}.key")

    def has_joined() -> bool:
        try:
            with InventoryClient(cluster, key=key if key.exists() else None) as client:
                roles = {server.name: server.role for server in client.cluster().servers}
        except Unavailable, PermissionDenied:  # At first, only the keyless shop may answer.
            return False
        return "leader" in roles.values() and roles.get(name) in MEMBER_ROLES

    eventually_blocking(has_joined, DEADLINE_S)


def install() -> None:
    """Give the current directory the examples and the programs that the pages expect."""
    shutil.copytree(ROOT / "examples", "examples", ignore=shutil.ignore_patterns("clients"))
    programs = Path(".venv/bin").absolute()
    programs.mkdir(parents=True)
    for name, arguments in ("python", ""), ("distinv", "-m distinv"):
        script = f'#!/bin/sh\nexec {shlex.quote(sys.executable)} {arguments} "$@"\n'
        (programs / name).write_text(script, "utf-8")
        (programs / name).chmod(0o755)
    os.environ["PATH"] = f"{programs}{os.pathsep}{os.environ['PATH']}"


def state_of(shop: InventoryClient) -> dict[str, object]:
    """Return everything about the shop that an experiment must leave unchanged."""
    servers = shop.cluster().servers
    return {
        "digest": shop.digest(),
        "servers": sorted((server.name, server.votes, server.election) for server in servers),
        "directories": [name for name in OWN_DIRECTORIES if Path(name, "keep").exists()],
        "node-1": sorted(os.listdir("node-1")),
    }


def main() -> None:
    install()
    own, experiments = Terminals(), Terminals()
    own.type(next(steps(sections(QUICK_START)["starting-a-shop"]))[1], "")
    with InventoryClient("shop", timeout=DEADLINE_S) as shop:
        shop.put_item("MUG")
        shop.receive({"MUG": 5})
        for name in OWN_DIRECTORIES:
            Path(name).mkdir(exist_ok=True)
            Path(name, "keep").touch()
        before = state_of(shop)
        # The guides for operators have their readers export this variable.
        os.environ["DISTINV_CLUSTER"] = "shop"
        for walk in WALKS:
            for anchor, section in walk.items():
                if anchor in (*OWN_SHOP, *INSTALLATION):
                    continue
                for language, text in steps(section):
                    if language == "python":
                        experiments.save_and_run(text, section)
                    else:
                        experiments.type(text, section)
                    after = state_of(shop)
                    assert after == before, f"{text} changed the shop from {before} to {after}"
            experiments.stop()
        assert shop.ship({"MUG": 5}).seq == 3

        _, growing = next(steps(sections(GROWING)["growing-your-shop-to-three-servers"]))
        own.type(growing, "")
        eventually_blocking(lambda: count_voters("shop") == 3, DEADLINE_S)
    own.stop()


if __name__ == "__main__":
    main()
