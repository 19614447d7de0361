"""Tests that the pages in docs/reference are current and complete."""

import builtins
import inspect
import re

import pytest
from generate_reference import OUTPUT, PAGES, TEMPLATES, render
from reference import command_line, operations, python_api, settings
from reference.source import in_class

import distinv
from distinv.api import calls, query_builders

API, CLI, CONFIGURATION = ((OUTPUT / page).read_text("utf-8") for page in PAGES)


def entries(page: str) -> dict[str, str]:
    found = re.findall(r"^### `(.*?)`\n(.*?)(?=^###? |\Z)", page, re.MULTILINE | re.DOTALL)
    assert len(dict(found)) == len(found), "an entry is listed twice"
    return dict(found)


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES)
def test_reference_page_is_current(page: str) -> None:
    if (OUTPUT / page).read_text("utf-8") != render(page):
        pytest.fail(f"{page} is outdated: run `python tools/generate_reference.py`")


@pytest.mark.slow
@pytest.mark.parametrize("page", operations.TABLES)
def test_table_of_operations_is_current(page: str) -> None:
    if (operations.DOCS / page).read_text("utf-8") != operations.with_current_table(page):
        pytest.fail(f"{page} is outdated: run `python tools/generate_reference.py`")


def client_methods() -> set[str]:
    return {
        name
        for name, member in inspect.getmembers(distinv.InventoryClient)
        if not name.startswith("_") and ":meta private:" not in member.__doc__
    }


def method_groups() -> dict[str, list[str]]:
    """Return the methods of each section of the API reference's template that lists any."""
    template = (TEMPLATES / "api.md.in").read_text("utf-8")
    groups = {}
    for section in template.split("\n## "):
        listed = " ".join(re.findall(r"\{\{ methods ([^}]*)\}\}", section))
        if listed:
            groups[section.splitlines()[0]] = listed.split()
    return groups


def test_every_public_name_and_client_method_has_an_entry() -> None:
    missing = {*distinv.__all__, *client_methods()} - entries(API).keys()
    assert not missing, "see tools/reference/api.md.in"


def test_every_client_method_is_in_exactly_one_group() -> None:
    grouped = [name for group in method_groups().values() for name in group]
    assert sorted(grouped) == sorted(client_methods()), "see tools/reference/api.md.in"


def test_api_reference_has_the_common_methods_first_and_administration_last() -> None:
    introduction = API.partition("\n## ")[0]
    common = set(re.findall(r"^\| \[`(\w+)`\]\(#\1\)", introduction, re.MULTILINE))
    assert len(common) == 12
    assert common <= client_methods()
    is_administration = [title.startswith("Administration") for title in method_groups()]
    assert any(is_administration)
    assert is_administration == sorted(is_administration)


def test_methods_show_their_own_parameters_and_link_to_the_common_options() -> None:
    documented = entries(API)
    for name, builder in (calls.BUILDERS | query_builders.BUILDERS).items():
        _, signature, text = documented[name].split("```", 2)
        shown = re.findall(r"(\w+): ", signature.replace("**options", "options: "))
        assert shown == list(inspect.signature(builder).parameters), name
        assert builder.__doc__.splitlines()[0] in text
        assert re.search(r"\(#(command|read)options\)", text), name


def test_errors_and_the_types_of_fields_link_to_their_entries() -> None:
    assert "- [`InsufficientStock`](#insufficientstock): " in API
    assert "- `levels` (`tuple[`[`Level`](#level-1)`, ...]`)" in API
    raised = "".join(re.findall(r"\*\*Raises\*\*\n\n((?:- .*\n)+)", API))
    unlinked = set(re.findall(r"^- `([A-Z]\w+)`", raised, re.MULTILINE))
    assert unlinked <= set(dir(builtins))


def test_api_reference_shows_no_internals_or_unconverted_markup() -> None:
    assert re.findall(r"NOTHING|= [<_]\w+|::$|^[A-Z]\w+:\n ", API, re.MULTILINE) == []


def test_docstring_is_converted_to_markdown() -> None:
    docstring = "Use <a> or `<b>`::\n\n    f(*x)\n\nArgs:\n    x, y: One\n        line.\n    z: Z."
    assert python_api.prose(docstring) == (
        "Use \\<a> or `<b>`:\n\n```python\nf(*x)\n```\n\n"
        "**Arguments**\n\n- `x`, `y`: One line.\n- `z`: Z."
    )


@pytest.mark.slow
def test_every_option_is_in_its_commands_entry_or_in_a_linked_set() -> None:
    documented = entries(CLI)
    for name, parser in command_line.subcommands(command_line.root_parser()).items():
        text = documented[f"distinv {name}"]
        linked = map(command_line.common_options, re.findall(r"\(#([\w-]+)-options\)", text))
        cells = re.findall(r"^\| `(.*?)`", "\n".join([text, *linked]), re.MULTILINE)
        options = set(re.findall(r"--[\w-]+", parser.format_usage()))
        assert options <= set(re.findall(r"--[\w-]+", " ".join(cells))), name


def test_setting_without_a_docstring_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    bare = in_class(distinv.Timing)["heartbeat_us"]._replace(docstring="")
    monkeypatch.setattr(settings, "in_class", lambda kind: {"heartbeat_us": bare})
    with pytest.raises(ValueError, match="heartbeat_us needs a docstring"):
        settings.settings_table("Timing")


def test_settings_are_shown_in_readable_units() -> None:
    shown = dict(re.findall(r"^\| `(\w+)` \| (.*?) \|", CONFIGURATION, re.MULTILINE))
    assert shown["session_kept_us"] == "24 h"
    assert shown["keys_kept_us"] == "no limit"
    assert shown["session_kept_us"] == "24 h"
    assert shown["message_bytes"] == "4 MiB"
    assert shown["level_max"] == "2⁶³ − 1"
    assert shown["lines_per_command"] == "5,000"
