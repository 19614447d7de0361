"""`distinv credential --qr`."""

import io
import sys

import pytest
from support.cli.qr_codes import decode

from distinv import new_key
from distinv.cli.main import main
from distinv.credentials import CREDENTIAL_PREFIX, read_credential

URL = "http://192.168.1.20:8080"


@pytest.fixture(autouse=True)
def in_shop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.key").touch(0o600)
    (tmp_path / "shop.key").write_bytes(new_key())


def arguments(url=URL, *options, may="warehouse"):
    return "credential", "stockroom", f"--may={may}", "--key=shop.key", f"--qr={url}", *options


def test_code_replaces_the_text_and_has_the_credential_in_its_fragment(distinv):
    ran = distinv(*arguments())
    address, _, token = decode(ran.out).partition("#")
    assert address == f"{URL}/ui/sign-in"
    credential = read_credential(f"{CREDENTIAL_PREFIX}{token}".encode(), "the code")
    assert str(credential.claims) == "stockroom may read, receive, count"
    assert token not in ran.out + ran.err
    assert "until it is revoked or expires" in ran.out
    assert "the phone's history keep it" in ran.out
    assert "\x1b" not in ran.out


def test_code_and_file_hold_the_same_credential(distinv, tmp_path):
    ran = distinv(*arguments(URL, "--out=stockroom.key", "--expires=90d"))
    token = decode(ran.out).partition("#")[2]
    assert (tmp_path / "stockroom.key").read_text().endswith(f"\n{CREDENTIAL_PREFIX}{token}\n")


@pytest.mark.parametrize(
    ("url", "page"),
    [
        (f"{URL}/", URL),
        (f"{URL}/ui", URL),
        (f" {URL}/?location=back#main", URL),
        ("HTTPS://shop.example/stock/", "https://shop.example/stock"),
        ("https://shop.example/stock/ui/scan?kind=sale", "https://shop.example/stock"),
        ("http://[fd00::5]:8080", "http://[fd00::5]:8080"),
    ],
)
def test_code_leads_to_the_sign_in_form_of_any_address_of_the_page(distinv, url, page):
    assert decode(distinv(*arguments(url)).out).startswith(f"{page}/ui/sign-in#")


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        (arguments("192.168.1.20:8080"), "invalid URL"),
        (arguments("ftp://shop.example"), "invalid URL"),
        (arguments(""), "invalid URL"),
        (arguments("http://:8080"), "invalid URL"),
        (arguments("http://shop.example:port"), "invalid URL"),
        (arguments("http://my shop"), "invalid URL"),
        (arguments("http://0.0.0.0:8080"), "wildcard"),
        (arguments("http://[0::0]:8080"), "wildcard"),
        (arguments(f"{URL}/{'a' * 3000}"), "too long"),
        (arguments(URL, "--json"), "cannot be combined"),
        (arguments(URL, "--show=shop.key"), "cannot be combined"),
        (arguments(may="sell"), "requires the right 'read'"),
    ],
)
def test_useless_code_is_refused_before_a_file_is_written(distinv, tmp_path, given, problem):
    ran = distinv(*given, "--out=stockroom.key")
    assert ran.status == 2
    assert problem in ran.out + ran.err
    assert not (tmp_path / "stockroom.key").exists()


def test_missing_zxing_is_named_before_a_file_is_written(distinv, tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "zxingcpp", None)
    assert "distinv[cli]" in distinv(*arguments(URL, "--out=stockroom.key")).err
    assert not (tmp_path / "stockroom.key").exists()


def test_output_without_block_characters_is_refused(capsys, monkeypatch):
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(io.BytesIO(), "latin-1"))
    assert main([*arguments()]) == 2
    assert "PYTHONIOENCODING" in capsys.readouterr().err


def test_loopback_address_gets_a_remark(distinv):
    assert "Other devices cannot open 127.0.0.1" in distinv(*arguments("http://127.0.0.1:8080")).out


@pytest.mark.parametrize(
    ("columns", "lines", "fits"), [(80, 40, True), (40, 40, False), (80, 24, False)]
)
def test_terminal_gets_explicit_colors(distinv, monkeypatch, columns, lines, fits):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", str(columns))
    monkeypatch.setenv("LINES", str(lines))
    printed, hint, _ = distinv(*arguments()).out.partition("Enlarge the window")
    rows = [line for line in printed.splitlines() if "█" in line]
    assert all(row.startswith("\x1b[38;5;231;48;5;16m") and row.endswith("\x1b[0m") for row in rows)
    assert decode(printed).startswith(URL)
    assert bool(hint) != fits
