"""Every text of the importer is a message, and the German page has a template for it."""

import ast
import re
import tomllib
from functools import cache
from pathlib import Path
from string import Formatter

import pytest

import distinv
from distinv import AnswerNeeded, InvalidRequest, InventoryStore, SkipRule
from distinv._util.messages import REBOOKED_ROW, STOCK_ELSEWHERE, Message, text_of
from distinv.files.plain_texts import keeping_messages
from distinv.files.reading.rows.import_rows import FILE_KINDS
from distinv.inventory.protocol.rejections import Reason
from distinv.web.page.frame.language import LANGUAGES
from distinv.web.page.frame.rendering import macros

GERMAN = LANGUAGES["de"]
PACKAGE = Path(distinv.__file__).parent
IMPORTER = [*sorted((PACKAGE / "files").rglob("*.py")), PACKAGE / "layout.py"]
ROLES = {role for kind in FILE_KINDS for role in kind.wanted.all}

_WITHOUT_PAGE_TEXTS = {
    "text_options.py",
    "known_headings.py",
    "topics.py",
    "words.py",
    "date_spellings.py",
}
_TAKES_NO_TEXT = re.compile(r"re\.\w+|LOGGER\.\w+|.*\.(split|execute\w*)|frozenset", re.DOTALL)
"""Matches the functions that take patterns, log messages, lists of words and SQL."""
_NEVER_ON_THE_PAGE = re.compile(
    "|".join(
        [
            # The importer's keys, and its notes in the ledger.
            r"undo (import )?|(;\\? )?import |count |order (changed|cancelled)| \(dated ",
            r"counted since|file | \(unlisted items: | \(document",
            r"replace |till 2|part of",  # The values of options, and a heading.
            r"(?s:\s*(CREATE|FROM) .*)|field limit|import sys;.*|; from | import main.*",  # Code.
            r"REPLACE INTO .*",  # SQL.
            r"column | \((negative|removed|subheading|unclear|unsigned)\)",  # Layout syntax.
            r" - at `\$\.",  # The syntax of msgspec's errors.
            r"auf lager|[\w ]+\n[\w\s]+",  # Vocabulary.
            r"a Shopify order export|Fulfilled at",  # These identify a format and its heading.
            SkipRule().reason,  # This is passed to `term`.
            r" with `|choose one of | similar answers|; or ",  # Advice about options.
        ]
    )
)


@cache
def parsed(path):
    return ast.parse(path.read_text("utf-8"))


def is_message(node):
    return isinstance(node, ast.Call) and getattr(node.func, "id", "") == "Message"


def fields_of(template):
    """Return the fields of a template with their formats. Unnamed ones get their positions."""
    fields = [part[1:] for part in Formatter().parse(template) if part[1] is not None]
    return {(name or str(index), *form) for index, (name, *form) in enumerate(fields)}


def has_words(template):
    return any(map(str.isalpha, re.sub(r"\{.*?\}", "", template)))


@cache
def used_templates():
    """Return the templates in the source, and the vocabulary that it passes to `term`."""
    templates = {STOCK_ELSEWHERE.template, REBOOKED_ROW.template}
    utilities = PACKAGE / "_util/times.py", PACKAGE / "layout_limits.py"
    protocol = PACKAGE / "inventory/protocol"
    checks = protocol / "rules.py", protocol / "operations/catalog.py"
    history, web = PACKAGE.glob("api/history/**/*.py"), PACKAGE.glob("web/*.py")
    link = PACKAGE.glob("woocommerce/*.py")
    for path in [*IMPORTER, *history, *web, *link, *utilities, *checks]:
        for call in filter(is_message, ast.walk(parsed(path))):
            place = f"{path.name}:{call.lineno}"
            assert isinstance(call.args[0], ast.Constant), f"{place} needs a literal template"
            template = call.args[0].value
            given = {keyword.arg for keyword in call.keywords}
            assert None in given or given >= {name for name, *_ in fields_of(template)}, place
            templates.add(template)
    systems = (PACKAGE / "files/reading/rows/systems.toml").read_text("utf-8")
    templates.update(re.findall(r'(?:^name|\breason) = "(.+?)"', systems, re.MULTILINE))
    return templates | ROLES | {kind.name for kind in FILE_KINDS} | {SkipRule().reason}


def plain_phrases(node):
    """Yield the strings that have a word and a space, but are not the template of a message."""
    children = ast.iter_child_nodes(node)
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if is_message(node):
        children = node.keywords
    elif isinstance(node, ast.Call) and _TAKES_NO_TEXT.fullmatch(ast.unparse(node.func)):
        return
    text = node.value if isinstance(node, ast.Constant) else None
    if isinstance(text, str) and " " in text and re.search("[a-z]{2}", text):
        yield text
    for child in children:
        yield from plain_phrases(child)


@pytest.mark.slow
def test_every_template_has_a_german_translation():
    assert "ignore the column" in used_templates()
    missing = sorted(filter(has_words, used_templates() - set(GERMAN.templates)))
    assert missing == [], "add these to web/page/de_importer/"


def test_every_rejection_has_a_german_translation():
    missing = [reason for reason in Reason if reason.template not in GERMAN.templates]
    assert missing == [Reason.INVALID], "add these to web/page/de_importer/"


@pytest.mark.slow
def test_no_translation_is_unused():
    rejections = {reason.template for reason in Reason}
    assert sorted(set(GERMAN.templates) - used_templates() - rejections) == []


@pytest.mark.slow
def test_importer_has_no_phrase_outside_a_message():
    phrases = [
        (path.name, phrase)
        for path in IMPORTER
        if path.name not in _WITHOUT_PAGE_TEXTS
        for phrase in plain_phrases(parsed(path))
        if not _NEVER_ON_THE_PAGE.fullmatch(phrase)
    ]
    assert phrases == []


def test_translations_have_the_fields_of_their_templates():
    pairs = GERMAN.templates.items()
    assert [english for english, german in pairs if fields_of(english) != fields_of(german)] == []


def test_catalogs_agree_on_shared_templates():
    conflicts = [
        (path.name, english)
        for path in (PACKAGE / "web/page/de_importer").iterdir()
        for english, german in tomllib.loads(path.read_text("utf-8")).items()
        if GERMAN.templates[english] != german
    ]
    assert conflicts == []


def test_every_column_has_a_german_name_of_its_own():
    names = {str(macros("uploads/upload_words", GERMAN).column(role)).strip() for role in ROLES}
    assert (len(names), names & ROLES) == (len(ROLES), set())


def shown_texts(path, kind):
    """Return the texts that the page would show in the preview of a file."""
    with InventoryStore() as store, keeping_messages():
        store.put_item("CUP")
        store.put_item("TEA", unit="name", scale=3)
        try:
            report = store.import_file(path, kind=kind, dry_run=True)
        except AnswerNeeded as error:
            texts = []
            questions = error.questions
        except InvalidRequest as error:
            return [text_of(error)]
        else:
            texts = [*report.notes, *[line.message for line in report.errors if not line.question]]
            questions = report.questions
    for question in questions:
        texts += [question.text, *[answer.label for answer in question.answers]]
    return texts


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["items", "set", "receive", "adjust", "orders"])
@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"this,that\nCUP,5\n",
        b"sku,quantity\n\x81\x8d,5\n",
        b'[{"sku": "CUP", "quantity": [], "reference": "1"}, 7, {"sku": 1, "sku": 2}]',
        b'sku,qty,reference\ncup,1,1\nCUP,1.5,2\nCUP,#REF!,3\nTEA,2,4\n,1,5\nCUP,-9,6\n"A,1,7\n',
        b"sku,qty,reference\n" + b"X" * 200 + b",1,1\nCUP," + b"9" * 25 + b",2\nTotal,1,\n",
    ],
    ids=["empty", "headings", "encoding", "json", "lines", "limits"],
)
def test_texts_reach_the_page_with_their_values(tmp_path, kind, content):
    path = tmp_path / "file"
    path.write_bytes(content)
    texts = shown_texts(path, kind)
    assert texts
    for text in texts:
        assert isinstance(text, Message)
        assert not re.search(r"(?i)\b(the|is|not|must|and|or|of|with)\b", GERMAN.message(text))


def test_data_that_equals_a_template_is_not_translated(tmp_path):
    path = tmp_path / "file"
    path.write_text("sku,qty\nTEA,2\n")
    assert "1 als 1 name lesen" in map(GERMAN.message, shown_texts(path, "receive"))


@pytest.mark.slow
def test_text_from_the_workbook_process_is_translated(tmp_path):
    pytest.importorskip("python_calamine")
    path = tmp_path / "file.xlsx"
    path.write_bytes(b"PK\x03\x04")
    (text,) = shown_texts(path, "set")
    assert "kann nicht gelesen werden: die Datei ist beschädigt" in GERMAN.message(text)
