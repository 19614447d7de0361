"""Tests that the manual's tables and the API reference match the source."""

from __future__ import annotations

import ast
import inspect
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import get_args

import pytest
from documents import DOCS, documented_blocks, table

import distinv
from distinv import errors
from distinv.api import calls, query_builders
from distinv.files.reading.import_rows import FILE_KINDS, kind_of
from distinv.inventory.database import schema
from distinv.inventory.protocol import commands, queries
from distinv.plugins import hookspecs
from distinv.wire import batch, frame, messages

sys.path.insert(0, str(DOCS / "_ext"))

import from_source


def code(cell: str) -> str:
    """Return a table cell without its backticks."""
    return cell.strip("`")


# --- protocol and delivery --------------------------------------------------------------------


def test_message_table_lists_every_message() -> None:
    rows = table(DOCS / "extend/protocol.md", ("Tag", "Message", "Ordered", "Direction", "Purpose"))
    documented = [(int(row["Tag"]), code(row["Message"]), row["Ordered"] == "yes") for row in rows]
    in_source = sorted(
        (message.__struct_config__.tag, message.__name__, message in messages.ORDERED)
        for message in get_args(messages.Message)
    )
    assert documented == in_source
    assert all(row["Direction"] and row["Purpose"] for row in rows)


@pytest.mark.parametrize(
    ("headings", "union"),
    [
        (("Tag", "Command", "Protocol", "Effect"), batch.LogCommand),
        (("Tags", "Operations", "Protocol", "Purpose"), commands.Operation),
        (("Tags", "Queries", "Protocol", "Purpose"), queries.Query),
    ],
    ids=["log commands", "operations", "queries"],
)
def test_tag_tables_list_every_struct(headings: tuple[str, ...], union: object) -> None:
    documented: list[tuple[int, str]] = []
    for row in table(DOCS / "extend/protocol.md", headings):
        tags = [int(tag) for tag in re.findall(r"\d+", row[headings[0]])]
        names = re.findall(r"\w+", row[headings[1]])
        documented += zip(range(tags[0], tags[-1] + 1), names, strict=True)
    in_source = [(each.__struct_config__.tag, each.__name__) for each in get_args(union)]
    assert documented == sorted(in_source)


def test_schema_table_lists_every_table() -> None:
    rows = table(DOCS / "extend/storage.md", ("Table", "Since", "Content"))
    documented = [name for row in rows for name in re.findall(r"\w+", row["Table"])]
    in_source = re.findall(r"CREATE TABLE (\w+)", inspect.getsource(schema))
    assert sorted(documented) == sorted(in_source)


def test_header_table_adds_up_to_the_header_size() -> None:
    rows = table(DOCS / "extend/protocol.md", ("Bytes", "Field", "Meaning"))
    assert sum(int(row["Bytes"]) for row in rows) == frame.HEADER_BYTES
    assert len(rows) == len(frame.Header._fields) + 2  # magic and version


def test_chunk_table_lists_every_chunk() -> None:
    rows = table(DOCS / "extend/protocol.md", ("Type", "Chunk", "Content"))
    chunks = [chunk.__name__ for chunk in get_args(frame.Chunk)]
    assert [row["Chunk"] for row in rows] == chunks
    assert [int(row["Type"]) for row in rows] == list(range(1, len(chunks) + 1))


def test_reasons_for_not_appending_are_documented() -> None:
    """The manual names exactly the reasons that the source sends in `RequestNotAppended`."""
    text = (DOCS / "extend/protocol.md").read_text("utf-8")
    server = "".join(
        path.read_text("utf-8")
        for folder in ("server", "core")
        for path in sorted((Path(distinv.__file__).parent / folder).rglob("*.py"))
    )
    for reason in ("no_leader", "not_leader", "no_quorum", "overloaded", "gap", "invalid_request"):
        sent = f'"{reason}"' in server
        assert (f"`{reason}`" in text) == sent, reason


# --- plugins ----------------------------------------------------------------------------------


def hooks() -> dict[str, str]:
    """Return the signature of every hook in the source."""
    source = ast.parse(inspect.getsource(hookspecs))
    return {
        node.name: f"def {node.name}({ast.unparse(node.args)}) -> {ast.unparse(node.returns)}: ..."
        for node in source.body
        if isinstance(node, ast.FunctionDef)
        and node.returns is not None
        and any(ast.unparse(mark) == "hookspec" for mark in node.decorator_list)
    }


def test_every_hook_is_documented_with_its_exact_signature() -> None:
    documented = [block.text.strip() for block in documented_blocks("hook")]
    assert documented == list(hooks().values())
    assert len(documented) == 7


def test_return_type_of_hooks_is_documented() -> None:
    (alias,) = re.findall(r"^Named: TypeAlias = (.*)$", inspect.getsource(hookspecs), re.MULTILINE)
    assert f"`Named[Factory]` is `{alias}`" in (DOCS / "extend/plugins.md").read_text("utf-8")


# --- configuration ----------------------------------------------------------------------------

SETTINGS = re.compile(r"^```\{settings\} (\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def test_every_setting_has_a_value_and_one_reason() -> None:
    documented = dict(SETTINGS.findall((DOCS / "reference/configuration.md").read_text("utf-8")))
    assert documented.keys() == {"Timing", "SharedLimits", "Limits", "Network", "FaultSettings"}
    for name, body in documented.items():
        reasons = from_source.reasons_of(body.splitlines())
        # This raises if a reason is missing or duplicated.
        made = from_source.settings_table(name, reasons)
        assert len(made.splitlines()) == 2 + len(from_source.settings(name))


@pytest.mark.parametrize(
    ("reasons", "message"),
    [
        ({}, "client_backoff_floor_us has 0 reasons"),
        ({"heartbeat_us": "twice"}, "heartbeat_us has 2 reasons"),
        ({"gone_us": "was removed"}, "has no gone_us"),
    ],
)
def test_settings_table_rejects_missing_and_duplicate_reasons(
    monkeypatch: pytest.MonkeyPatch, reasons: dict[str, str], message: str
) -> None:
    found = [
        from_source.Setting("heartbeat_us", "50 ms", "it lives"),
        from_source.Setting("client_backoff_floor_us", "20 ms", ""),
    ]
    monkeypatch.setattr(from_source, "settings", lambda name: found)
    with pytest.raises(ValueError, match=message):
        from_source.settings_table("Timing", reasons)


def test_settings_are_shown_in_readable_units() -> None:
    settings = [*from_source.settings("SharedLimits"), *from_source.settings("Limits")]
    shown = {setting.name: setting.value for setting in settings}
    assert shown["session_kept_us"] == "24 h"
    assert shown["keys_kept_us"] == "7 days"
    assert shown["message_bytes"] == "4 MiB"
    assert shown["level_max"] == "2⁶³ − 1"
    assert shown["lines_per_command"] == "5,000"


# --- the command line -------------------------------------------------------------------------


def test_every_command_is_documented_with_its_options() -> None:
    text = (DOCS / "reference/cli.md").read_text("utf-8")
    documented = re.findall(r"^### `distinv (\S+)`$", text, re.MULTILINE)
    assert sorted(documented) == sorted(from_source.command_parsers())
    tables = re.findall(r"^```\{command-options\} (\S+)$", text, re.MULTILINE)
    with_options = [name for name in documented if from_source.command_options(name)]
    assert sorted(tables) == sorted([*with_options, "network", "client"])


# --- the library ------------------------------------------------------------------------------


def test_error_table_lists_every_error() -> None:
    rows = table(DOCS / "use/inventory.md", ("Error", "Code", "Retryable", "Meaning"))
    documented = {code(row["Error"]): (code(row["Code"]), row["Retryable"]) for row in rows}
    in_source = {
        name: (kind.code, "yes" if kind.retryable else "no")
        for name, kind in vars(errors).items()
        if isinstance(kind, type) and issubclass(kind, errors.DistinvError)
    }
    assert documented == in_source


def test_file_kind_table_lists_every_kind_with_its_columns() -> None:
    required, optional = "Required columns", "Optional columns"
    rows = table(DOCS / "use/files.md", ("Kind", required, optional, "Effect of a row"))
    documented = {
        code(row["Kind"]): (code(row[required]), sorted(code(row[optional]).split()))
        for row in rows
    }
    with distinv.InventoryStore() as store:
        kinds = [*FILE_KINDS, kind_of("count", store.open_count())]
    assert documented == {
        kind.name: (" ".join(kind.wanted.needed), sorted(kind.wanted.allowed)) for kind in kinds
    }


def test_every_public_name_is_in_the_reference() -> None:
    text = (DOCS / "reference/api.md").read_text("utf-8")
    documented = set(re.findall(r"^\.\. auto\w+:: distinv\.(\w+)$", text, re.MULTILINE))
    in_tables = {name for name in distinv.__all__ if hasattr(errors, name)}
    assert "automodule:: distinv.errors" in text
    assert sorted(set(distinv.__all__) - in_tables) == sorted(documented - {"errors"})


@pytest.fixture(scope="module")
def sphinx_reference(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Return the API reference, rendered by Sphinx as one line of text."""
    pytest.importorskip("sphinx")
    source = tmp_path_factory.mktemp("reference")
    shutil.copy(DOCS / "reference/api.md", source / "index.md")
    build = [sys.executable, "-m", "sphinx", "-Q", "-b", "text", "-c", DOCS, source, source / "out"]
    subprocess.run(build, check=True)
    return " ".join((source / "out" / "index.txt").read_text("utf-8").split())


def test_sphinx_shows_no_internals_as_defaults(sphinx_reference: str) -> None:
    assert re.findall(r"attr_dict\[|NOTHING|= ?<\w+", sphinx_reference) == []


def test_sphinx_shows_each_derived_method_once_with_its_signature(sphinx_reference: str) -> None:
    for name, builder in (calls.BUILDERS | query_builders.BUILDERS).items():
        parameters = "[^()]*?".join(
            rf"\b{each}: " for each in inspect.signature(builder).parameters
        )
        summary = " ".join(str(builder.__doc__).replace("`", '"').split()[:5])
        entry = rf"(\S+ \S*)\b{name}\([*, ]*{parameters}\S+\) -> [^(]*?"
        assert re.findall(entry + re.escape(summary), sphinx_reference) == [
            "async InventoryClient."
        ]


def test_reference_lists_every_client_method_once() -> None:
    text = (DOCS / "reference/api.md").read_text("utf-8")
    listed = re.findall(r"^\.\. auto\w+:: distinv\.InventoryClient\.(\w+)$", text, re.MULTILINE)
    current = [
        name
        for name, member in inspect.getmembers(distinv.InventoryClient)
        if not name.startswith("_") and ":meta private:" not in member.__doc__
    ]
    assert sorted([*listed, "open", "aclose"]) == current


def test_changelog_has_a_section_for_the_version() -> None:
    changelog = (DOCS.parent / "CHANGELOG.md").read_text("utf-8")
    project = (DOCS.parent / "pyproject.toml").read_text("utf-8")
    (version,) = re.findall(r'^version = "(.*)"$', project, re.MULTILINE)
    first_section = re.findall(r"^## (.*)$", changelog, re.MULTILINE)[0]
    if ".dev" in version:
        assert first_section == "[Unreleased]"
    else:
        assert re.fullmatch(rf"\[{re.escape(version)}\] - \d{{4}}-\d\d-\d\d", first_section)
    assert changelog.startswith("# Changelog\n")
