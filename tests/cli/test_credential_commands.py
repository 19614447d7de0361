"""`distinv credential`, `whoami`, `revoke` and `key`."""

from __future__ import annotations

import stat
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from distinv.credentials import Claims, Credential, write_credential
from distinv.credentials.key_file import fingerprint_of, load_secret
from distinv.wire.keyring import make_credential

if TYPE_CHECKING:
    from command_line import CommandLine


@pytest.fixture
def key(distinv: CommandLine, tmp_path: Path) -> str:
    path = str(tmp_path / "shop.key")
    assert distinv("keygen", path).status == 0
    return path


def test_a_credential_is_made_and_shown(distinv: CommandLine, key: str, tmp_path: Path) -> None:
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
    told = distinv("credential", "--show", str(path), "--json").json
    assert (told["name"], told["may"]) == ("till-7", ["read", "sell"])
    shown = distinv("credential", "--show", key).out
    assert "may do everything" in shown
    assert f"its fingerprint is {fingerprint_of(key)}" in shown


def test_rights_that_are_given_one_by_one_all_count(distinv: CommandLine, key: str) -> None:
    made = distinv("credential", "x", "--may", "read", "--may", "sell", "--key", key, "--json")
    assert made.json["may"] == ["read", "sell"]


@pytest.mark.parametrize(("end_s", "is_over"), [(60, True), (2**35, False), (0, False)])
def test_a_file_that_has_expired_is_shown_so(
    distinv: CommandLine, tmp_path: Path, end_s: int, is_over: bool
) -> None:
    path = tmp_path / "till-7.key"
    path.touch(0o600)
    path.write_text(write_credential(make_credential(bytes(32), Claims("till-7", 1, end_s))))
    assert ("has expired" in distinv("credential", "--show", str(path)).out) is is_over


def test_a_good_file_is_not_written_over(distinv: CommandLine, key: str, tmp_path: Path) -> None:
    path = tmp_path / "till-7.key"
    make = "credential", "till-7", "--may", "till", "--key", key, "--out", str(path)
    assert distinv(*make).err == f"wrote {path}: till-7 may read, sell\n"
    before = path.read_text()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert "exists already: name another file" in distinv(*make).err
    assert path.read_text() == before
    other = distinv(*make[:-1], str(tmp_path / "other.key"), "--json").json
    assert (other["file"], other["name"]) == (str(tmp_path / "other.key"), "till-7")


@pytest.mark.parametrize("more", [(), ("--json",)])
def test_a_file_of_the_shell_is_for_oneself_alone(
    key: str, tmp_path: Path, more: tuple[str, ...]
) -> None:
    path = tmp_path / "till-7.key"
    with path.open("w") as file:
        path.chmod(0o644)
        command = [sys.executable, "-m", "distinv", "credential", "x", "--may", "read"]
        subprocess.run([*command, "--key", key, *more], stdout=file, check=True)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert more or isinstance(load_secret(path), Credential)


def test_a_key_that_is_redirected_to_a_file_is_private(tmp_path: Path) -> None:
    path = tmp_path / "shop.key"
    with path.open("w") as file:
        path.chmod(0o644)
        subprocess.run([sys.executable, "-m", "distinv", "keygen"], stdout=file, check=True)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert isinstance(load_secret(path), bytes)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ((), "say who it is for and what it allows: distinv credential till-7 --may till"),
        (("x", "--may", "sel", "--key", "KEY"), "there is no right 'sel'"),
        (("x", "--may", "till"), "made with the cluster key: give it with --key"),
        (("x", "--may", "till", "--key", "/nowhere/key"), "cannot read the key file"),
        (("x", "--may", "till", "--expires", "2001-01-01", "--key", "KEY"), "is over already"),
        (("--show", "/nowhere/key"), "cannot read the key file"),
    ],
)
def test_what_is_missing_is_said(
    distinv: CommandLine, key: str, words: tuple[str, ...], said: str
) -> None:
    ran = distinv("credential", *[key if word == "KEY" else word for word in words])
    assert ran.status == 2
    assert said in ran.err
    assert ran.err.count("\n") == 1


def test_a_credential_makes_no_credentials(distinv: CommandLine, key: str, tmp_path: Path) -> None:
    path = tmp_path / "till-7.key"
    path.write_text(distinv("credential", "till-7", "--may", "till", "--key", key).out)
    path.chmod(0o600)
    ran = distinv("credential", "boss", "--may", "office", "--key", str(path))
    assert ran.status == 2
    assert "only the cluster key will do here" in ran.err


def test_a_credential_given_for_its_file_is_not_repeated(
    shop: CommandLine, distinv: CommandLine, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error may end in a log."""
    text = distinv("credential", "till-7", "--may", "till", "--key", key).out.splitlines()[-1]
    monkeypatch.setenv("DISTINV_KEY", text)
    ran = shop("levels")
    assert "this is a credential itself" in ran.err
    assert text[30:60] not in ran.err


def test_a_name_is_revoked_and_allowed_again(shop: CommandLine) -> None:
    assert shop("items", "put", "MUG", "--actor", "till-7").status == 0
    assert shop("revoke").out == "no credential is revoked\n"
    revoked = shop("revoke", "till-7")
    assert (revoked.out, revoked.err) == (
        "till-7 is refused from now on, on every server\n",
        "",
    )
    refused = shop("items", "put", "MUG", "--actor", "till-7")
    assert refused.status == 2
    assert "till-7 was revoked" in refused.err
    assert "is it spelt right?" in shop("revoke", "tlil-8").err
    assert [each["name"] for each in shop("revoke", "--json").json["revoked"]] == [
        "tlil-8",
        "till-7",
    ]
    for name in ("till-7", "tlil-8"):
        assert shop("revoke", name, "--undo").out == f"{name} may be used again\n"
    assert shop("items", "put", "MUG", "--actor", "till-7").status == 0
    assert shop("revoke", "tlil-8 ", "--undo").out == "tlil-8 was not revoked\n"
    assert shop("revoke", "--undo").err == "distinv: say whose credentials may be used again\n"


def test_a_cluster_without_a_key(shop: CommandLine, key: str) -> None:
    assert shop("whoami").out == "you may do everything\n"
    assert shop("whoami", "--json").json["name"] is None
    assert shop("key").out == "this cluster has no key\n"
    assert "the server has no cluster key" in shop("key", "add", key).err
    assert "say which key to use" in shop("key", "use").err
    assert "does not have the key" in shop("key", "use", key).err
    assert "no server has the key" in shop("key", "drop", key).err
