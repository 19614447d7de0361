"""`--help` groups the commands, and documents every argument and its default."""

import argparse
import re
from collections.abc import Iterator

import pytest
from support.cli.command_line import CommandLine

from distinv.cli.help import help_with_default
from distinv.cli.main import main, make_parser
from distinv.config import lan

NO_DEFAULT = {
    *("reason", "reference", "note", "idempotency_key", "if_version"),
    *("sku", "location", "state", "kind", "below", "since", "reservation", "name"),
    *("servers", "partitions", "log", "metrics", "data", "force", "may", "show", "file"),
    *("remember", "columns", "refused", "reader"),
    *("woocommerce", "answer", "accept", "tls_key", "notify"),
    *("seed", "schedule", "inject_bug", "record", "diagram", "history", "check"),
}
"""Optional arguments, such as filters, for which omitting the value may select no default."""


def parsers(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield a parser and those of all its subcommands."""
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for subcommand in action.choices.values():
                yield from parsers(subcommand)


def arguments() -> list[tuple[str, argparse.Action]]:
    return [(each.prog, action) for each in parsers(make_parser()) for action in each._actions]


def unwrapped(text: str) -> str:
    return " ".join(text.split())


@pytest.fixture(autouse=True)
def _standard_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.delenv("DISTINV_CLUSTER", raising=False)


@pytest.mark.slow
def test_help_lists_each_command_once_under_a_heading(distinv: CommandLine) -> None:
    _, _, _, *groups, _ = distinv("--help").out.split("\n\n")
    assert 4 <= len(groups) <= 8
    listed = []
    for group in groups:
        heading, *lines = group.splitlines()
        assert heading.endswith(":")
        assert all(re.fullmatch(r"  [\w-]+  +\w.*", line) for line in lines), group
        listed += [f"distinv {line.split()[0]}" for line in lines]
    commands = [each.prog for each in parsers(make_parser()) if each.prog.count(" ") == 1]
    assert sorted(listed) == sorted(commands)


@pytest.mark.slow
def test_every_argument_has_help() -> None:
    assert [(command, action.dest) for command, action in arguments() if not action.help] == []


@pytest.mark.slow
def test_help_shows_every_parser_default() -> None:
    for parser in parsers(make_parser()):
        printed = unwrapped(parser.format_help())
        for action in parser._actions:
            if action.nargs != 0 and action.default not in (None, "", []):
                assert "(default: " in help_with_default(action), (parser.prog, action.dest)
                assert help_with_default(action) in printed, (parser.prog, action.dest)


@pytest.mark.slow
def test_help_describes_defaults_that_are_computed_later() -> None:
    undescribed = [
        (command, action.dest)
        for command, action in arguments()
        if action.default is None and not action.required and action.dest not in NO_DEFAULT
        if action.dest != "version" and "(default: " not in help_with_default(action)
    ]
    assert undescribed == []


def test_defaults_in_help_match_the_configuration(distinv: CommandLine) -> None:
    config, printed = lan(), unwrapped(distinv("levels", "--help").out)
    assert f"discovery (default: {config.network.beacon_port})" in printed
    assert f"response (default: {config.timing.client_deadline_us // 1_000_000})" in printed
    assert "0 for all (default: 100)" in printed
    assert f"port {config.network.port} " in unwrapped(distinv("serve", "--help").out)


@pytest.mark.slow
def test_help_never_shows_values_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for variable in ("DISTINV_KEY", "DISTINV_CLUSTER", "OTEL_EXPORTER_OTLP_ENDPOINT"):
        monkeypatch.setenv(variable, "s3cret")
    assert not any("s3cret" in each.format_help() for each in parsers(make_parser()))


@pytest.mark.slow
def test_help_fits_80_columns() -> None:
    for parser in parsers(make_parser()):
        _, _, after_usage = parser.format_help().partition("\n\n")
        assert max(map(len, after_usage.splitlines())) <= 80, parser.prog


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "usage"),
    [
        ("", "distinv [-h]"),
        ("help", "distinv [-h]"),
        ("help help", "distinv [-h]"),
        ("help serve", "distinv serve"),
        ("help plugins --", "distinv plugins"),
    ],
)
def test_help_needs_no_option(words: str, usage: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        main(words.split())
    assert end.value.code == 0
    assert capsys.readouterr().out.startswith(f"usage: {usage}")


def test_import_help_begins_with_the_everyday_options() -> None:
    (parser,) = [each for each in parsers(make_parser()) if each.prog == "distinv import"]
    options = re.findall(r"^  (--[\w-]+)", parser.format_help(), re.MULTILINE)
    assert options[:4] == ["--kind", "--cluster", "--dry-run", "--map"]
    assert options.count("--dry-run") == 1
