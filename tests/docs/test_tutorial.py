"""Run the tutorial from top to bottom, and compare each command's output with the page."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from doctest import DocTestParser, DocTestRunner
from pathlib import Path
from typing import Any

import pytest
from attrs import Factory, define, evolve
from documents import DOCS

from distinv.cli.main import main
from distinv.config import lan
from distinv.testing.ports import free_port

PAGE = DOCS / "start/tutorial.md"
_BLOCK = re.compile(
    r"(?:^<!-- (?P<mark>.*?) -->\n)?^```(?P<language>\w+)\n(?P<text>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
_TYPED = re.compile(r"^\$ (?P<command>.*)\n(?P<output>(?:[^$\n].*\n|\n)*)", re.MULTILINE)
_VARIES = re.compile(
    r"\d{4}-\d\d-\d\d [\d:.]+[+-]\d\d:\d\d|"
    r"\b[0-9a-f]{16}\b|(?<=key )[0-9a-f]{8}|(?<=\bseq )\d+|\d+(?= ledger rows)"
)
"""Output that differs between runs: times, random values and the position of a backup."""


@define
class Reader:
    """A reader who follows the tutorial, isolated from other clusters on this machine."""

    directory: Path
    patch: pytest.MonkeyPatch
    capture: pytest.CaptureFixture[str]
    beacon_port: int = Factory(free_port)
    program: dict[str, Any] = Factory(dict)
    servers: list[subprocess.Popen[bytes]] = Factory(list)

    def type(self, command: str) -> str:
        """Run one command and return its output."""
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
            case "distinv" if words[0] == "serve":
                self.serve(words)
            case "distinv":
                main([*words, *self.network(words)])
                return "".join(self.capture.readouterr())
            case _:
                pytest.fail(f"unknown command: {command}")
        return ""

    def network(self, words: list[str]) -> list[str]:
        """Return the options that make a command find these servers, even on a busy machine."""
        if words[0] in ("verify", "keygen", "credential"):
            return []
        return ["--beacon-port", str(self.beacon_port), "--timeout", "60"]

    def serve(self, words: list[str]) -> None:
        """Start a server process that stops when this process exits."""
        options = ["--beacon-port", str(self.beacon_port), "--until-stdin-closes"]
        options += ["--bind", "127.0.0.1"]  # A key would enable all interfaces.
        command = [sys.executable, "-m", "distinv", *words, *options]
        self.servers.append(
            subprocess.Popen(
                command, cwd=self.directory, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
            )
        )

    def enter(self, session: str) -> None:
        """Enter the statements of an interactive Python session, and compare their results."""
        test = DocTestParser().get_doctest(session, self.program, PAGE.name, None, 0)
        report: list[str] = []
        result = DocTestRunner(verbose=False).run(test, out=report.append, clear_globs=False)
        self.program = test.globs
        assert result.attempted
        assert not result.failed, "".join(report)

    def end(self) -> None:
        if "till" in self.program:
            self.program["till"].close()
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


@pytest.mark.slow
def test_tutorial_output_matches_the_page(reader: Reader) -> None:
    for block in _BLOCK.finditer(PAGE.read_text("utf-8")):
        match block["language"]:
            case "text":
                name = (block["mark"] or "").removeprefix("file: ")
                (reader.directory / name).write_text(block["text"], "utf-8")
            case "pycon":
                reader.enter(block["text"])
            case "console":
                for typed in _TYPED.finditer(block["text"]):
                    output = reader.type(typed["command"])
                    assert _VARIES.sub("…", output) == _VARIES.sub("…", typed["output"])
