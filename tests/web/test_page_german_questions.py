"""The German page translates every text that the source of the importer contains."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from distinv import files
from distinv.files.reading.import_rows import FILE_KINDS
from distinv.web.page.language import LANGUAGES
from distinv.web.page.visit import macros

GERMAN = LANGUAGES["de"]
_FOLDER = Path(files.__file__).parent
_WITHOUT_MESSAGES = {"export", "questions.py", "text_options.py", "headings.py", "topics.py"}
_NO_TEXT = re.compile(r"re\.\w+|LOGGER\.\w+|.*\.(split|execute\w*)|frozenset|words_of", re.DOTALL)
"""Matches the functions that take patterns, log messages, lists of words and SQL."""
_NEVER_SHOWN = re.compile(
    r"undo (import {})?|count {}|order (changed|cancelled)|field limit|wc |auf lager"
    r"|(import sys;|yes true|no false|kg kgs|status cancelled) .*"
    r"|(on at in|main default|export import) .*|[\w ]+\n[\w\s]+"
)
"""Matches ledger notes, code and vocabulary."""


def texts_in(node):
    """Yield each string that has a word and a space, with `{}` for its variable parts."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if isinstance(node, ast.Call) and _NO_TEXT.fullmatch(ast.unparse(node.func)):
        return
    text, children = "", ast.iter_child_nodes(node)
    if isinstance(node, ast.JoinedStr):
        text = "".join(at.value if isinstance(at, ast.Constant) else "{}" for at in node.values)
        children = [at.value for at in node.values if isinstance(at, ast.FormattedValue)]
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        text = node.value
    if " " in text and re.search("[a-z]{2}", text) and not _NEVER_SHOWN.fullmatch(text):
        yield "{}" * (text[0] in " ;.") + text + "{}" * text.endswith(" ")
    for child in children:
        yield from texts_in(child)


def importer_texts():
    for path in sorted(_FOLDER.rglob("*.py")):
        if not _WITHOUT_MESSAGES & {path.name, path.parent.name}:
            yield from texts_in(ast.parse(path.read_text("utf-8")))
    systems = (_FOLDER / "suggesting" / "systems.toml").read_text("utf-8")
    yield from re.findall(r'(?:^name|\breason) = "(.+?)"', systems, re.MULTILINE)


@pytest.mark.slow
def test_every_text_of_the_importer_has_a_german_translation():
    texts = set(importer_texts())
    assert "ignore the column" in texts
    assert texts - {*GERMAN.phrases, *GERMAN.templates} == set(), "add these to de_importer.toml"


@pytest.mark.slow
def test_every_translation_is_chosen_for_its_text_and_keeps_the_values():
    for english, german in GERMAN.phrases.items():
        values = [f"'line {at}'" for at in range(english.count("{}"))]
        translated = GERMAN.message(english.format(*values))
        assert translated.lower() == german.format(*values).lower()
        assert all(value in translated for value in values)


def test_every_column_has_a_german_name_of_its_own():
    columns = {name for kind in FILE_KINDS for name in kind.wanted.all}
    names = {str(macros("upload_words", GERMAN).column(name)).strip() for name in columns}
    assert (len(names), names & columns) == (len(columns), set())
    assert columns <= {*GERMAN.phrases}


@pytest.mark.parametrize(
    ("english", "german"),
    [
        (
            "ignored 2 lines without a SKU (see line 3)",
            "Ignoriert: 2 Zeilen ohne Artikelnummer (siehe Zeile 3)",
        ),
        ("use 'cup of tea and {0}'", "'cup of tea and {0}' verwenden"),
        ('use "Ann\'s or line 3"', '"Ann\'s or line 3" verwenden'),
        ("an unknown text of this or that kind", "An unknown text of this or that kind"),
    ],
)
def test_nested_phrases_are_translated_but_cell_text_is_not(english, german):
    assert GERMAN.message(english) == german
