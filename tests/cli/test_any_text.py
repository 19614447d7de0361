"""Names are anybody's text, and a terminal obeys some of it: it is shown, and does nothing."""

from __future__ import annotations

import ast
import logging
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from command_line import CommandLine, Ran

from distinv.cli import main as command
from distinv.cli.output import LogFormatter, print_table

MARKUP, EMOJI, ESCAPE = "aisle[/3]", "rack:key:1", "red \x1b[31m\x9b31m\u202e"
"""What `rich` takes for markup and for an emoji; what moves the cursor, colours, turns around."""
NAMES = (MARKUP, EMOJI, ESCAPE)
HOLE = "\N{REPLACEMENT CHARACTER}"
SHOWN = {MARKUP: MARKUP, EMOJI: EMOJI, ESCAPE: f"red {HOLE}[31m{HOLE}31m{HOLE}"}

STYLE = re.compile(r"\x1b\[[0-9;]*m")
"""What `rich` itself sends to make a heading bold."""


@pytest.fixture(params=["terminal", "terminal without rich", "file"])
def output(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Where it is printed to."""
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
    assert printed.replace("\n", "").isprintable(), "something reached the terminal raw"


TABLES = {
    "items": ("items", "list", "--prefix", "{}"),
    "locations": ("locations", "list"),
    "receive": ("receive", "{}=5", "--location", "{}", "--reference", "{}", "--note", "{}"),
    "level": ("level", "{}", "--location", "{}"),
    "levels": ("levels", "--location", "{}"),
    "ship": ("ship", "{}=1", "--location", "{}"),
    "adjust": ("adjust", "{}=-1", "--location", "{}"),
    "transfer": ("transfer", "{}=1", "--from", "{}", "--to", "main"),
    "reserve": ("reserve", "{}=1", "--location", "{}", "--reference", "{}"),
    "reservations": ("reservations", "--reference", "{}"),
    "low-stock": ("low-stock",),
    "ledger": ("ledger", "--reference", "{}"),
    "watch": ("watch", "--after", "0", "--limit", "1", "--prefix", "{}"),
}
"""With a name in each place where one may be given."""
BY_NUMBER = {"extend", "commit", "release", "fulfill", "reverse", "count", "resolve"}
"""They print the same receipts and tables for what a number or key names."""
NO_NAMES = {
    "reorder-point",
    "digest",
    "export",
    "import",
    "verify",
    "backup",
    "restore",
    "recover",
    "keygen",
    "key",
    "credential",
    "whoami",
    "revoke",
}
"""They print no more than lines."""
OF_SERVERS = {
    "serve",
    "status",
    "doctor",
    "leave",
    "remove",
    "promote",
    "hand-over",
    "plugins",
    "completion",
    "web",
}
"""A server's name is printable, or the server does not start."""
OF_TESTS = {"simulate", "torture", "demo"}


def test_every_command_is_thought_of(distinv: CommandLine) -> None:
    commands = re.findall(r"^    ([\w-]+)", distinv("--help").out, re.MULTILINE)
    known = {*TABLES, *BY_NUMBER, *NO_NAMES, *OF_SERVERS, *OF_TESTS, "top"}
    assert known == {*commands} - {"COMMAND"}


@pytest.mark.parametrize("name", NAMES)
def test_names_are_shown_and_do_nothing(name: str, shop: CommandLine, output: str) -> None:
    """A stocktake at `aisle[/3]` ended in a traceback, `rack:key:1` was shown with an emoji."""
    for action in (("locations", "put"), ("items", "put")):
        check(shop(*action, name), name)
    assert shop("reorder-point", f"{name}=100").status == 0
    for arguments in TABLES.values():
        check(shop(*(part.format(name) for part in arguments)), name)
    if output == "file":  # on a terminal it draws the same until Ctrl-C
        check(shop("top", name), name)
    opened = shop("count", "open", "--location", name, "--json").json["id"]
    for step in (("record", str(opened), f"{name}=7"), ("show", str(opened)), ("list",)):
        check(shop("count", *step), name)
    shop("count", "discard", str(opened))


@pytest.mark.parametrize("name", NAMES)
def test_errors_show_names_and_do_what_they_say_neither(name: str, shop: CommandLine) -> None:
    check(shop("level", f"no {name}"), name, status=1)
    check(shop("ship", f"{name}=x"), name, status=2)
    check(shop("digest", name), name, status=2)


def test_json_has_the_names_and_no_more(shop: CommandLine) -> None:
    shop("items", "put", f"json {ESCAPE}")
    ran = shop("items", "show", f"json {ESCAPE}", "--json")
    assert ran.out.rstrip("\n").isprintable()
    assert ran.json["sku"] == f"json {ESCAPE}"


def test_a_log_at_a_terminal_obeys_nobody() -> None:
    try:
        raise ValueError(ESCAPE)
    except ValueError:
        record = logging.LogRecord(
            "distinv", logging.ERROR, "", 0, "server %s\nfailed", (ESCAPE,), sys.exc_info()
        )
    first, *rest = LogFormatter().format(record).split("\n")
    assert first == f"server {SHOWN[ESCAPE]}{HOLE}failed"
    assert rest[-1] == f"ValueError: {SHOWN[ESCAPE]}"


def test_only_one_file_prints() -> None:
    """What does not pass `output.py` may be obeyed by a terminal."""
    folder = Path(command.__file__).parent
    printing = {
        path.name
        for path in folder.glob("*.py")
        for node in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(node, ast.Name) and node.id == "print"
    }
    assert printing == {"output.py"}


# --- widths and letters -----------------------------------------------------------------------

ASCII = [
    {"PYTHONIOENCODING": "ascii"},
    {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
]


@pytest.mark.parametrize("environment", ASCII)
def test_a_terminal_without_our_letters_gets_them_escaped(environment: dict[str, str]) -> None:
    """With LC_ALL=C every table with an umlaut ended in a UnicodeEncodeError."""
    program = """if True:
        import sys
        from distinv.cli import main, output
        main._print_whatever_comes()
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


def test_a_status_fits_a_usual_terminal(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    row = ("node-1", "follower", "yes", 123_456, 123_460, 0, "", "192.168.100.201:4747", "2c2e" * 4)
    print_table(STATUS, [row])
    lines = STYLE.sub("", capsys.readouterr().out).splitlines()
    assert max(map(len, lines)) <= 80
    assert lines[1].split() == [str(value) for value in row if value != ""]


def test_a_narrow_terminal_breaks_no_word(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Addresses stood there in three pieces, which nobody can copy."""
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
