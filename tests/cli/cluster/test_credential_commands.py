"""`distinv credential`, `whoami`, `revoke` and `key`."""

from __future__ import annotations

import stat
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from distinv.credentials import Claims, Credential, write_credential
from distinv.wire.key_file import fingerprint_of, load_secret
from distinv.wire.keyring import make_credential

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


@pytest.fixture
def key(distinv: CommandLine, tmp_path: Path) -> str:
    path = str(tmp_path / "shop.key")
    assert distinv("keygen", path).status == 0
    return path


def test_credential_is_created_and_shown(distinv: CommandLine, key: str, tmp_path: Path) -> None:
    made = distinv(
        *("credential", "till-7", "--may", "till", "--location", "shop-1", "--location", "shop-2"),
        *("--expires", "2999-01-31", "--key", key),
    )
    assert made.status == 0
    path = tmp_path / "till-7.key"
    path.write_text(made.out)
    path.chmod(0o600)
    found = load_secret(path)
    assert isinstance(found, Credential)
    assert found.claims.locations == ("shop-1", "shop-2")
    shown = distinv("credential", "--show", str(path))
    assert shown.out.startswith("till-7 may read, sell at shop-1, shop-2, until 2999-0")
    reported = distinv("credential", "--show", str(path), "--json").json
    assert (reported["name"], reported["may"]) == ("till-7", ["read", "sell"])
    shown = distinv("credential", "--show", key).out
    assert "grants all rights" in shown
    assert f"fingerprint: {fingerprint_of(key)}" in shown


def test_may_option_can_be_repeated_to_add_rights(distinv: CommandLine, key: str) -> None:
    made = distinv("credential", "x", "--may", "read", "--may", "sell", "--key", key, "--json")
    assert made.json["may"] == ["read", "sell"]


@pytest.mark.parametrize(("end_s", "is_over"), [(60, True), (2**35, False), (0, False)])
def test_credential_show_reports_expiry(
    distinv: CommandLine, tmp_path: Path, end_s: int, is_over: bool
) -> None:
    path = tmp_path / "till-7.key"
    path.touch(0o600)
    path.write_text(write_credential(make_credential(bytes(32), Claims("till-7", 1, end_s))))
    assert ("has expired" in distinv("credential", "--show", str(path)).out) is is_over


def test_credential_out_does_not_overwrite_a_file(
    distinv: CommandLine, key: str, tmp_path: Path
) -> None:
    path = tmp_path / "till-7.key"
    make = "credential", "till-7", "--may", "till", "--key", key, "--out", str(path)
    assert distinv(*make).err == f"wrote {path}: till-7 may read, sell\n"
    before = path.read_text()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert "already exists; choose another file name" in distinv(*make).err
    assert path.read_text() == before
    other = distinv(*make[:-1], str(tmp_path / "other.key"), "--json").json
    assert (other["file"], other["name"]) == (str(tmp_path / "other.key"), "till-7")


@pytest.mark.slow
@pytest.mark.parametrize("more", [(), ("--json",)])
def test_credential_redirected_to_a_file_is_private(
    key: str, tmp_path: Path, more: tuple[str, ...]
) -> None:
    path = tmp_path / "till-7.key"
    with path.open("w") as file:
        path.chmod(0o644)
        command = [sys.executable, "-m", "distinv", "credential", "x", "--may", "read"]
        subprocess.run([*command, "--key", key, *more], stdout=file, check=True)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert more or isinstance(load_secret(path), Credential)


@pytest.mark.slow
def test_key_redirected_to_a_file_is_private(tmp_path: Path) -> None:
    path = tmp_path / "shop.key"
    with path.open("w") as file:
        path.chmod(0o644)
        subprocess.run([sys.executable, "-m", "distinv", "keygen"], stdout=file, check=True)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert isinstance(load_secret(path), bytes)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "NAME and --may are required, for example: distinv credential till-7 --may till"),
        (("x", "--may", "sel", "--key", "KEY"), "unknown right 'sel'"),
        (("x", "--may", "till"), "requires the cluster key; pass it with --key"),
        (("x", "--may", "till", "--key", "/nowhere/key"), "cannot read the key file"),
        (("x", "--may", "till", "--expires", "2001-01-01", "--key", "KEY"), "is in the past"),
        (("--show", "/nowhere/key"), "cannot read the key file"),
    ],
)
def test_credential_reports_invalid_arguments(
    distinv: CommandLine, key: str, words: tuple[str, ...], message: str
) -> None:
    ran = distinv("credential", *[key if word == "KEY" else word for word in words])
    assert ran.status == 2
    assert message in ran.err
    assert ran.err.count("\n") == 1


def test_credential_cannot_be_used_to_create_credentials(
    distinv: CommandLine, key: str, tmp_path: Path
) -> None:
    path = tmp_path / "till-7.key"
    path.write_text(distinv("credential", "till-7", "--may", "till", "--key", key).out)
    path.chmod(0o600)
    ran = distinv("credential", "boss", "--may", "office", "--key", str(path))
    assert ran.status == 2
    assert "the cluster key that the servers use is required" in ran.err


@pytest.mark.slow
def test_credential_passed_as_a_path_is_not_echoed(
    shop: CommandLine, distinv: CommandLine, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error message could end up in a log."""
    text = distinv("credential", "till-7", "--may", "till", "--key", key).out.splitlines()[-1]
    monkeypatch.setenv("DISTINV_KEY", text)
    ran = shop("levels")
    assert "expected a file path, but got a credential" in ran.err
    assert text[30:60] not in ran.err


@pytest.mark.slow
def test_revoke_and_undo(shop: CommandLine) -> None:
    assert shop("items", "put", "MUG", "--actor", "till-7").status == 0
    assert shop("revoke").out == "no credentials are revoked\n"
    revoked = shop("revoke", "till-7")
    assert (revoked.out, revoked.err) == (
        "till-7 is now revoked on every server\n",
        "",
    )
    rejected = shop("items", "put", "MUG", "--actor", "till-7")
    assert rejected.status == 2
    assert "till-7 was revoked" in rejected.err
    assert "If you misspelled it" in shop("revoke", "tlil-8").err
    assert [each["name"] for each in shop("revoke", "--json").json["revoked"]] == [
        "tlil-8",
        "till-7",
    ]
    for name in ("till-7", "tlil-8"):
        assert shop("revoke", name, "--undo").out == f"{name} is no longer revoked\n"
    assert shop("items", "put", "MUG", "--actor", "till-7").status == 0
    assert shop("revoke", "tlil-8 ", "--undo").out == "tlil-8 was not revoked\n"
    assert (
        shop("revoke", "--undo").err
        == "distinv: --undo requires the name of a revoked credential\n"
    )


@pytest.mark.slow
def test_whoami_and_key_commands_handle_a_cluster_without_a_key(
    shop: CommandLine, key: str
) -> None:
    assert shop("whoami").out == "you have all rights\n"
    assert shop("whoami", "--json").json["name"] is None
    assert shop("key").out == "this cluster has no key\n"
    assert "the server has no cluster key" in shop("key", "add", key).err
    assert "`distinv key use` requires a key file" in shop("key", "use").err
    assert "does not have the key" in shop("key", "use", key).err
    assert "no server has the key" in shop("key", "drop", key).err
