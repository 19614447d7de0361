"""Tests that the manual's handwritten tables match the source."""

import ast
import inspect
import re
from pathlib import Path
from typing import get_args

import pytest
from documents import DOCS, documented_blocks, table

import distinv
from distinv import errors
from distinv.files.reading.rows.import_rows import FILE_KINDS, kind_of
from distinv.inventory.database.declarations import DECLARATIONS
from distinv.inventory.protocol import commands, queries
from distinv.plugins import hookspecs
from distinv.wire import batch, frame, messages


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
        (("Tag", "Operation", "Protocol", "Methods"), commands.Operation),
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
    assert sorted(documented) == sorted(["state", *DECLARATIONS])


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


@pytest.mark.slow
def test_every_hook_is_documented_with_its_exact_signature() -> None:
    documented = [block.text.strip() for block in documented_blocks("hook")]
    assert documented == list(hooks().values())
    assert len(documented) == 7


def test_return_type_of_hooks_is_documented() -> None:
    (alias,) = re.findall(r"^Named: TypeAlias = (.*)$", inspect.getsource(hookspecs), re.MULTILINE)
    page = (DOCS / "reference/plugin-interfaces.md").read_text("utf-8")
    assert f"`Named[Factory]` is `{alias}`" in page


# --- the library ------------------------------------------------------------------------------


def test_api_reference_lists_every_error_with_its_code() -> None:
    entry = r"### `(\w+)`\n\nSubclass of .*, with the code `(\w+)`\.( Retryable)?"
    found = re.findall(entry, (DOCS / "reference/api.md").read_text("utf-8"))
    documented = {name: (error_code, bool(retryable)) for name, error_code, retryable in found}
    in_source = {
        name: (kind.code, kind.retryable)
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
