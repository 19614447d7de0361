"""Commands that need no cluster, and behavior common to the whole CLI."""

from __future__ import annotations

import json
import re
import stat
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from distinv.wire.key_file import load_key

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


def test_keygen_prints_a_key(distinv: CommandLine) -> None:
    first, second = distinv("keygen").out, distinv("keygen").out
    assert re.fullmatch(r"[0-9a-f]{64}\n", first)
    assert first != second
    made = distinv("keygen", "--json").json
    assert len(bytes.fromhex(made["key"])) == 32
    assert re.fullmatch(r"[0-9a-f]{8}", made["fingerprint"])


def test_keygen_writes_a_private_file_once(distinv: CommandLine, tmp_path: Path) -> None:
    path = tmp_path / "shop.key"
    made = distinv("keygen", str(path), "--json")
    assert made.status == 0
    assert made.json["file"] == str(path)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    key = load_key(path)
    assert key is not None
    again = distinv("keygen", str(path))
    assert again.status == 2
    assert again.err == f"distinv: {path} already exists; choose another file name\n"
    assert load_key(path) == key
    assert "cannot write" in distinv("keygen", str(tmp_path / "none" / "key")).err


def test_plugins_lists_each_plugin_with_its_package(distinv: CommandLine) -> None:
    listed = distinv("plugins", "--json").json["plugins"]
    names = {(each["kind"], each["name"]) for each in listed if each["distribution"] == "distinv"}
    assert {
        ("election", "bully"),
        ("election", "ring"),
        ("multicast", "fanout"),
        ("multicast", "group"),
        ("discovery", "beacon"),
        ("discovery", "dns"),
        ("discovery", "static"),
        ("transport", "udp"),
        ("transport", "faulty"),
        ("storage", "journal"),
    } <= names
    table = distinv("plugins").out.splitlines()
    assert table[0].split() == ["kind", "name", "from"]


@pytest.mark.slow
def test_simulate_replays_a_seed_bit_for_bit(distinv: CommandLine) -> None:
    first = distinv("simulate", "--seed", "5", "--json")
    assert first.status == 0
    assert first.json["verdict"] == "ok"
    assert re.fullmatch(r"[0-9a-f]{16,}", first.json["trace"])
    assert distinv("simulate", "--seed", "5").out.startswith(f"trace {first.json['trace']}")


@pytest.mark.slow
def test_simulate_runs_many_seeds(distinv: CommandLine) -> None:
    ran = distinv("simulate", "--seeds", "0:2", "--set", "servers=1", "--jobs", "1", "--json")
    assert ran.status == 0
    assert (ran.json["verdict"], ran.json["seeds"]) == ("ok", 2)


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (("simulate", "--seeds", "5:5"), "the range is empty"),
        (("simulate", "--seeds", "5"), "expected A:B"),
        (("simulate", "--seeds", "a:b"), "expected A:B"),
        (("simulate", "--seeds", "0:2", "--trace"), "require a single seed"),
        (("simulate", "--jobs", "0"), "at least 1"),
        (("demo", "--servers", "0"), "at least 1"),
        (("serve",), "--data"),
        (("sing",), "invalid choice: 'sing'; see `distinv --help`"),
        (("stauts",), "invalid choice: 'stauts'; did you mean status?"),
        (("help", "nonsense"), "invalid choice"),
    ],
)
def test_usage_errors_exit_with_status_2(
    distinv: CommandLine, arguments: tuple[str, ...], text: str
) -> None:
    ran = distinv(*arguments)
    assert ran.status == 2
    assert text in ran.err


def test_usage_error_is_printed_as_json_on_request(distinv: CommandLine) -> None:
    ran = distinv("verify", "--json")
    assert ran.status == 2
    assert ran.json["error"]["code"] == "invalid_request"
    assert "the following arguments are required" in ran.json["error"]["message"]


@pytest.mark.parametrize("backend", ["trio", "uvloop"])
def test_missing_backend_says_what_to_install(
    backend: str, distinv: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.cli.options.find_spec", lambda name: None)
    ran = distinv("status", "--cluster", "shop", "--backend", backend)
    assert ran.status == 2
    assert ran.err == f"distinv: {backend} is not installed: pip install 'distinv[{backend}]'\n"


@pytest.mark.slow
def test_every_command_has_help(distinv: CommandLine) -> None:
    overview = distinv("--help").out
    commands = re.findall(r"^  (\w[\w-]*)", overview, re.MULTILINE)
    assert {"serve", "status", "ship", "simulate", "demo"} <= set(commands)
    for command in commands:
        ran = distinv(command, "--help")
        assert ran.status == 0
        assert f"usage: distinv {command}" in ran.out
    assert distinv("--version").out.startswith("distinv ")


@pytest.mark.slow
def test_broken_pipe_prints_no_error() -> None:
    ran = subprocess.run(
        f"{sys.executable} -m distinv plugins --json | true; exit ${{PIPESTATUS[0]}}",
        shell=True,
        executable="/bin/bash",
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.stderr == ""
    assert ran.returncode in (0, 141)


@pytest.mark.slow
def test_cli_import_loads_no_heavy_dependencies() -> None:
    program = "import json, sys; import distinv.cli.main; print(json.dumps(sorted(sys.modules)))"
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    loaded = set(json.loads(ran.stdout))
    assert not loaded & {"anyio", "cryptography", "msgspec", "pluggy", "rich", "sqlite3", "trio"}
