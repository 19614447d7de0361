"""The importer speaks English, so the German page words its questions from their data."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from distinv import Answer, Question, files
from distinv.files.reading.import_rows import FILE_KINDS
from distinv.web.page.language import LANGUAGES
from distinv.web.page.visit import macros


def german(macro, *arguments, kind="set"):
    words = macros("upload_words", LANGUAGES["de"], upload={"options": {"kind": kind}})
    return " ".join(re.sub("<.*?>", " ", str(getattr(words, macro)(*arguments))).split())


@pytest.fixture(scope="module")
def calls():
    """The importer's calls of `Question` and `answer`."""
    sources = [path.read_text("utf-8") for path in Path(files.__file__).parent.glob("*.py")]
    trees = [ast.parse(text) for text in sources if "Question(" in text or "answer(" in text]
    return [
        node
        for tree in trees
        for node in ast.walk(tree)
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("Question", "answer")
    ]


def test_every_kind_of_question_has_a_german_cause(calls):
    kinds = {call.args[0].value for call in calls if call.func.id == "Question"}
    assert "decimal" in kinds
    assert [kind for kind in kinds if not german("question", Question(kind, "", ""), 1)] == []


def test_every_option_of_an_answer_has_german_words(calls):
    samples = {"columns": {"A": "sku"}, "statuses": {"A": "sold"}, "kind": "set", "decimal": ","}
    options = [
        (each.arg, each.value.value)
        if isinstance(each.value, ast.Constant)
        else (each.arg, samples.get(each.arg, "x"))
        for call in calls
        for each in call.keywords
        if call.func.id == "answer" and each.arg
    ]
    assert ("create", True) in options
    assert [each for each in options if not german("option", *each)] == []


def test_every_column_has_a_german_name_of_its_own():
    columns = {name for kind in FILE_KINDS for name in kind.wanted.all}
    names = {german("column", name) for name in columns}
    assert (len(names), names & columns) == (len(columns), set())


def test_german_cause_repeats_the_quoted_values():
    text = "the item's code 'MUGG' does not exist; did you mean \"Ann's\" or 'MUGG'?"
    assert "Betrifft: „MUGG“, „Ann&#39;s“ Einzel" in german("cause", Question("create", "", text))
    assert "Betrifft: „MUGG“ Einzel" in german("cause", Question("status", "Ann's", text))


def test_german_answers_depend_on_the_options_and_the_kind():
    encoding = Answer("read it as Western European (Größe)", {"encoding": "cp1252"})
    assert german("answer", encoding) == "Größe (cp1252)"
    tracked = Answer("", {"statuses": {"Ja": "in"}})
    assert german("answer", tracked) == "Importieren"
    assert german("answer", tracked, kind="adjust") == "Zugang"


def test_unknown_question_and_answer_fall_back_to_english():
    assert german("cause", Question("new", "", "the cause")) == "The cause"
    assert german("answer", Answer("do it", {"create": True, "new": 1})) == "Do it"


def test_german_answer_says_that_each_line_counts_as_one_unit(calls):
    labels = [getattr(call.args[0], "value", "") for call in calls if call.args]
    (label,) = [each for each in labels if "one unit" in str(each)]
    answer = Answer(label, {"columns": {"Serial": ""}})
    assert german("answer", answer) == "Jede Zeile als ein Stück zählen"
