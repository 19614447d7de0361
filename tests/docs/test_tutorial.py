"""The tutorial, typed from top to bottom: files, commands and program, and what they answer."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from typing import Any
from wsgiref.util import setup_testing_defaults

import anyio
import pytest
from attrs import Factory, define, evolve
from documents import DOCS

from distinv.cli.main import main
from distinv.config import lan
from distinv.testing.ports import free_port
from distinv.testing.server_process import TIMEOUT_S, wait_until

PAGE = DOCS / "tutorial.md"
_BLOCK = re.compile(
    r"(?:^<!-- (?P<mark>.*?) -->\n)?^```(?P<language>\w+)\n(?P<text>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
_TYPED = re.compile(r"^\$ (?P<command>.*)\n(?P<output>(?:[^$\n].*\n|\n)*)", re.MULTILINE)
_VARIES = re.compile(
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d|\d\d:\d\d(?= UTC)|"
    r"\b[0-9a-f]{16}\b|(?<=key )[0-9a-f]{8}|(?<=\bseq )\d+|\d+(?= ledger rows)"
)
"""Times, what is random, and how far the copy of a running server has come."""

ELSEWHERE = ("python3 ", ".venv/bin/python ", ". .venv/", "python shop.py")
"""Commands for which the test stands: distinv is installed, the program's blocks are executed."""


@define
class Reader:
    """Somebody who does what the page says, beside whatever else runs on this machine."""

    directory: Path
    patch: pytest.MonkeyPatch
    capture: pytest.CaptureFixture[str]
    beacon_port: int = Factory(free_port)
    program: dict[str, Any] = Factory(lambda: {"__name__": "shop"})
    servers: list[subprocess.Popen[bytes]] = Factory(list)

    def type(self, command: str) -> str:
        """Type one command; what it prints."""
        first, *words = shlex.split(command)
        if ">" in words:
            *words, _, name = words
            written = self.type(shlex.join([first, *words]))
            (self.directory / name).write_text(written, "utf-8")
            (self.directory / name).chmod(0o600)
            return ""
        match first:
            case "export":
                self.patch.setenv(*words[0].split("=", 1))
            case "kill":
                subprocess.run(command, shell=True, check=True, cwd=self.directory)
            case "curl":
                return self.visit(*words)
            case "distinv" if words[0] == "serve":
                self.serve(words)
            case "distinv":
                if words[0] == "backup":  # nobody types so fast that there is no store yet
                    self.program["inventory"].cluster(digest=True)  # for which each writes its own
                main([*words, *self.network(words)])
                return "".join(self.capture.readouterr())
            case _:
                assert command.startswith(ELSEWHERE), command
        return ""

    def network(self, words: list[str]) -> list[str]:
        """What a command needs so that it finds these servers, and waits for a busy machine."""
        if words[0] in ("backup", "verify", "keygen", "credential"):
            return []
        return ["--beacon-port", str(self.beacon_port), "--timeout", "60"]

    def serve(self, words: list[str]) -> None:
        """In a terminal of its own. Its input ends with this process."""
        options = ["--beacon-port", str(self.beacon_port), "--until-stdin-closes"]
        options += ["--bind", "127.0.0.1"]  # with a key a server is heard on the whole network
        command = [sys.executable, "-m", "distinv", *words, *options]
        self.servers.append(
            subprocess.Popen(
                command, cwd=self.directory, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
            )
        )

    def visit(self, *words: str) -> str:
        """Call the web application as its server would."""
        request: dict[str, Any] = {"PATH_INFO": words[-1].partition("localhost:8000")[2]}
        if words[0] == "-d":
            data = words[1].encode()
            request |= {"REQUEST_METHOD": "POST", "CONTENT_LENGTH": str(len(data))}
            request["wsgi.input"] = BytesIO(data)
        else:
            anyio.run(wait_until, self.page_has_followed, TIMEOUT_S, "the page is of before")
        setup_testing_defaults(request)
        return b"".join(self.program["shop"](request, lambda status, headers: None)).decode()

    def page_has_followed(self) -> bool:
        """It hears of a change a moment after whoever made it."""
        levels = self.program["inventory"].list_levels()
        found: bool = self.program["available"] == {each.sku: each.available for each in levels}
        return found

    def end(self) -> None:
        if "inventory" in self.program:
            self.program["inventory"].close()
        for server in self.servers:
            server.kill()
            server.communicate()


@pytest.fixture
def reader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Iterator[Reader]:
    reader = Reader(tmp_path, monkeypatch, capsys)
    monkeypatch.chdir(tmp_path)
    config = lan()
    network = evolve(config.network, beacon_port=reader.beacon_port)
    monkeypatch.setattr("distinv.client.client.lan", lambda: evolve(config, network=network))
    monkeypatch.setattr("distinv.transport.addresses.EVERYWHERE", "127.0.0.1")
    yield reader
    reader.end()


# The program's thread watches until the client is closed.
@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_everything_happens_as_it_is_told(reader: Reader) -> None:
    for block in _BLOCK.finditer(PAGE.read_text("utf-8")):
        match block["language"]:
            case "text":
                name = (block["mark"] or "").removeprefix("file: ")
                (reader.directory / name).write_text(block["text"], "utf-8")
            case "python":
                exec(compile(block["text"], str(PAGE), "exec"), reader.program)
            case "console":
                for typed in _TYPED.finditer(block["text"]):
                    said = reader.type(typed["command"])
                    assert _VARIES.sub("…", said) == _VARIES.sub("…", typed["output"])
