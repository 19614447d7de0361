"""The table in "Import formats" has exactly the kinds of question that the importer asks."""

import ast
import inspect
import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

from documents import DOCS, ROOT, table

from distinv import InventoryStore

ROWS = table(DOCS / "reference/files.md", ("Kind", "Asked if", "Answers"))
_CONSTRUCTORS = "Question", "skip_or_book"


def kinds_in(path: Path) -> Iterator[str]:
    """Yield the kind of each question that a module constructs."""
    source = path.read_text("utf-8")
    if not any(f"{name}(" in source for name in _CONSTRUCTORS):
        return
    nodes = list(ast.walk(ast.parse(source)))
    module = import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
    helpers = [node for node in nodes if getattr(node, "name", "") == "skip_or_book"]
    parameters = [node.args.args[0].arg for node in helpers if isinstance(node, ast.FunctionDef)]

    def values_of(expression: ast.expr) -> list[str]:
        match expression:
            case ast.Constant(value=str(kind)):
                return [kind]
            case ast.IfExp(body=body, orelse=orelse):
                return values_of(body) + values_of(orelse)
            case ast.Name(id=name) if name.isupper():
                return [getattr(module, name)]
            case ast.Name(id=name) if name in parameters:
                return []  # The callers of `skip_or_book` state the kind.
            case ast.Name(id=name):
                assignments = [node for node in nodes if isinstance(node, ast.Assign)]
                (value,) = [
                    each.value for each in assignments if ast.unparse(each.targets[0]) == name
                ]
                return values_of(value)
        raise AssertionError(f"{path.name}:{expression.lineno}: cannot tell the question's kind")

    for node in nodes:
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(_CONSTRUCTORS):
            yield from values_of(node.args[0])


def test_question_table_has_every_kind_that_the_importer_asks() -> None:
    asked = {kind for path in (ROOT / "distinv/files").rglob("*.py") for kind in kinds_in(path)}
    documented = {kind for row in ROWS for kind in re.findall(r"`(\w+)`", row["Kind"])}
    assert documented == asked


def test_question_table_answers_with_options_of_import_file() -> None:
    options = inspect.signature(InventoryStore.import_file).parameters.keys()
    for row in ROWS:
        named = set(re.findall(r"`([a-z_]+)[=`]", row["Answers"]))
        assert named, row["Kind"]
        assert named <= options, row["Kind"]


def test_page_has_a_title_for_exactly_the_kinds_of_question() -> None:
    words = (ROOT / "distinv/web/page/templates/uploads/upload_words.html").read_text("utf-8")
    titles = words.partition("macro question(")[2].partition("endmacro")[0]
    documented = {kind for row in ROWS for kind in re.findall(r"`(\w+)`", row["Kind"])}
    assert set(re.findall(r'^  "(\w+)":', titles, re.MULTILINE)) == documented
