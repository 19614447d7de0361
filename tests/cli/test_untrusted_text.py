"""Untrusted names are displayed without letting them control the terminal."""

import ast
import logging
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.cli.command_line import CommandLine, Ran

from distinv.cli import main as command
from distinv.cli.output import LogFormatter, print_table

MARKUP, EMOJI, ESCAPE = "aisle[/3]", "rack:key:1", "red \x1b[31m\x9b31m\u202e"
"""Names that contain `rich` markup, an emoji code, and terminal control characters."""
NAMES = (MARKUP, EMOJI, ESCAPE)
HOLE = "\N{REPLACEMENT CHARACTER}"
SHOWN = {MARKUP: MARKUP, EMOJI: EMOJI, ESCAPE: f"red {HOLE}[31m{HOLE}31m{HOLE}"}

STYLE = re.compile(r"\x1b\[[0-9;]*m")
"""Style sequences that `rich` itself emits, for example for bold headings."""


@pytest.fixture(params=["terminal", "terminal without rich", "file"])
def output(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Simulate each kind of output device."""
    kind = str(request.param)
    monkeypatch.setenv("COLUMNS", "300")
    if kind != "file":
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    if kind == "terminal without rich":
        monkeypatch.setitem(sys.modules, "rich", None)
        monkeypatch.setitem(sys.modules, "rich.console", None)
    return kind


def check(ran: Ran, name: str, status: int = 0) -> None:
    printed = STYLE.sub("", ran.out + ran.err)
    assert ran.status == status, printed
    assert SHOWN[name] in printed or repr(name)[1:-1] in printed
    assert printed.replace("\n", "").isprintable(), "a control character reached the terminal"


TABLES = {
    "items": ("items", "list", "--prefix", "{}"),
    "locations": ("locations", "list"),
    "receive": ("receive", "{}=5", "--location", "{}", "--reference", "{}", "--note", "{}"),
    "level": ("level", "{}", "--location", "{}"),
    "levels": ("levels", "--location", "{}"),
    "sellable": ("sellable", "{}"),
    "ship": ("ship", "{}=1", "--location", "{}"),
    "adjust": ("adjust", "{}=-1", "--location", "{}"),
    "transfer": ("transfer", "{}=1", "--from", "{}", "--to", "main"),
    "reserve": ("reserve", "{}=1", "--location", "{}", "--reference", "{}"),
    "backorder": ("backorder", "{}=1", "--location", "{}", "--reference", "{}"),
    "reservations": ("reservations", "--reference", "{}"),
    "low-stock": ("low-stock",),
    "reorders": ("reorders",),
    "expect": ("expect", "{}=1", "--reference", "order {0} {1}", "--supplier", "{}"),
    "incoming": ("incoming", "list", "--sku", "{}"),
    "ledger": ("ledger", "--reference", "{}"),
    "watch": ("watch", "--after", "0", "--limit", "1", "--prefix", "{}"),
}
"""Commands that print tables, with `{}` wherever a name can be given. `{1}` is the output."""
BY_NUMBER = {"amend", "extend", "commit", "release", "fulfill", "reverse", "count", "resolve"}
"""Commands that take an id or a key, and print the same receipts and tables."""
NO_NAMES = {
    "reorder-point",
    "available",
    "digest",
    "export",
    "import",
    "verify",
    "backup",
    "archive",
    "restore",
    "salvage",
    "recover",
    "keygen",
    "key",
    "credential",
    "whoami",
    "revoke",
}
"""Commands that print only plain lines."""
OF_SERVERS = {
    "serve",
    "init",
    "status",
    "doctor",
    "leave",
    "remove",
    "promote",
    "hand-over",
    "switch",
    "limits",
    "plugins",
    "completion",
    "web",
}
"""Commands that print server names, which must be printable for a server to start."""
OF_TESTS = {"simulate", "torture", "demo"}


def test_sanitizing_tests_account_for_every_command(distinv: CommandLine) -> None:
    commands = re.findall(r"^  (\w[\w-]*)", distinv("--help").out, re.MULTILINE)
    known = {*TABLES, *BY_NUMBER, *NO_NAMES, *OF_SERVERS, *OF_TESTS, "top", "shortfalls", "undo"}
    known.add("dispatch")  # It prints the same receipt as `transfer`.
    known.add("take-back")  # It prints the same receipt as `reverse`.
    known |= {"notify", "woocommerce"}  # They print only through `say`, which sanitizes.
    assert known == set(commands)


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_tables_sanitize_untrusted_names(name: str, shop: CommandLine, output: str) -> None:
    """For example, `aisle[/3]` must not be parsed as markup, nor `rack:key:1` as an emoji."""
    for action in (("locations", "put"), ("items", "put")):
        check(shop(*action, name), name)
    assert shop("reorder-point", f"{name}=100").status == 0
    for arguments in TABLES.values():
        check(shop(*(part.format(name, output) for part in arguments)), name)
    wrong = shop("receive", f"{name}=1", "--location", name, "--reference", name, "--json").json
    edit = shop("items", "put", name, "--name", f"{name} {output}", "--json").json
    check(shop("undo", str(wrong["seq"]), str(edit["version"]), "--yes"), name)
    if output == "file":  # On a terminal, `top` would keep drawing until Ctrl-C.
        check(shop("top", name), name)
    opened = shop("count", "open", "--location", name, "--json").json["id"]
    check(shop("count", "uncounted", str(opened)), name)
    for step in (("record", str(opened), f"{name}=7"), ("show", str(opened)), ("list",)):
        check(shop("count", *step), name)
    shop("count", "discard", str(opened))


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_shortfalls_sanitize_untrusted_names(name: str, shop: CommandLine, output: str) -> None:
    sku = f"short {name}"
    shop("items", "put", sku)
    check(shop("ship", f"{sku}=1", "--happened"), name)
    check(shop("shortfalls", "--prefix", sku), name)
    assert shop("receive", f"{sku}=1").status == 0


@pytest.mark.slow
def test_notices_and_barcodes_sanitize_untrusted_names(shop: CommandLine) -> None:
    sku = f"late {ESCAPE}"
    check(shop("items", "put", sku, "--barcode", ESCAPE), ESCAPE)
    check(shop("items", "find", ESCAPE), ESCAPE)
    first, second = (str(shop("count", "open", "--json").json["id"]) for _ in range(2))
    check(shop("count", "add", second, f"{sku}=5"), ESCAPE)
    check(shop("count", "add", first, f"{sku}=5"), ESCAPE, status=1)
    shop("count", "apply", second)
    check(shop("count", "record", first, f"{sku}=5", "--occurred-at", "2020-01-01T08:00"), ESCAPE)
    check(shop("count", "apply", first), ESCAPE)
    check(shop("receive", f"{sku}=1", "--occurred-at", "2020-01-01T08:00"), ESCAPE)
    order = str(shop("reserve", f"{sku}=1", "--json").json["id"])
    check(shop("amend", order, f"{sku}=2"), ESCAPE)
    check(shop("fulfill", order, f"{sku}=3"), ESCAPE, status=1)


@pytest.mark.parametrize("name", NAMES)
def test_error_messages_sanitize_untrusted_names(name: str, shop: CommandLine) -> None:
    check(shop("level", f"no {name}"), name, status=1)
    check(shop("ship", f"{name}=x"), name, status=2)
    check(shop("digest", name), name, status=2)


def test_json_output_escapes_names_without_changing_them(shop: CommandLine) -> None:
    shop("items", "put", f"json {ESCAPE}")
    ran = shop("items", "show", f"json {ESCAPE}", "--json")
    assert ran.out.rstrip("\n").isprintable()
    assert ran.json["sku"] == f"json {ESCAPE}"


def test_log_formatter_sanitizes_control_characters() -> None:
    try:
        raise ValueError(ESCAPE)
    except ValueError:
        record = logging.LogRecord(
            "distinv", logging.ERROR, "", 0, "server %s\nfailed", (ESCAPE,), sys.exc_info()
        )
    first, *rest = LogFormatter().format(record).split("\n")
    assert first == f"server {SHOWN[ESCAPE]}{HOLE}failed"
    assert rest[-1] == f"ValueError: {SHOWN[ESCAPE]}"


@pytest.mark.slow
def test_only_the_output_module_prints() -> None:
    """Text that bypasses `output.py` could control the terminal."""
    folder = Path(command.__file__).parent
    printing = {
        path.name
        for path in folder.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(node, ast.Name) and node.id == "print"
    }
    assert printing == {"output.py"}


# --- widths and encodings ---------------------------------------------------------------------

ASCII = [
    {"PYTHONIOENCODING": "ascii"},
    {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
]


@pytest.mark.slow
@pytest.mark.parametrize("environment", ASCII)
def test_output_escapes_unencodable_characters(environment: dict[str, str]) -> None:
    """With LC_ALL=C, a table with an umlaut must not raise UnicodeEncodeError."""
    program = """if True:
        import sys
        from distinv.cli import main, output
        main._make_stdout_lenient()
        row = ("a", "f\\u00fcr 2 \\u20ac")
        for sys.stdout.isatty in (lambda: True), (lambda: False):
            output.print_table(("sku", "name"), [row], title="Gr\\u00f6\\u00dfe")
            output.say("f\\u00fcr")
            output.print_json({"name": "f\\u00fcr"})
    """
    ran = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, **environment},
        capture_output=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stderr.decode()
    printed = ran.stdout.decode("ascii")
    assert printed.count("f\\xfcr 2 \\u20ac") == 2
    assert printed.count('{"name": "f\\u00fcr"}') == 2


STATUS = ("name", "role", "vote", "seq", "index", "lag", "quorum", "address", "state_digest")


def test_status_table_fits_80_columns(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    row = ("node-1", "follower", "yes", 123_456, 123_460, 0, "", "192.168.100.201:4747", "2c2e" * 4)
    print_table(STATUS, [row])
    lines = STYLE.sub("", capsys.readouterr().out).splitlines()
    assert max(map(len, lines)) <= 80
    assert lines[1].split() == [str(value) for value in row if value != ""]


def test_narrow_table_does_not_break_words(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """An address that is split across lines cannot be copied."""
    monkeypatch.setenv("COLUMNS", "60")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    address, note = "192.168.100.201:4747", "a note of some words that is broken into lines"
    rows = [("node-1", address, "2c2ed054574fe951", 123_456, note)]
    print_table(("name", "address", "digest", "seq", "note"), rows)
    printed = STYLE.sub("", capsys.readouterr().out)
    for word in (address, "2c2ed054574fe951", "123456"):
        assert word in printed
    assert note not in printed
    assert all(word in printed for word in note.split())
