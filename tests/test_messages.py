"""A message keeps its values, so that no interface has to read them back from its text."""

import pickle
import xmlrpc.client

import attrs
import msgspec
import pytest

from distinv import (
    AnswerNeeded,
    InvalidRequest,
    InventoryStore,
    Layout,
    NoLeader,
    OutcomeUnknown,
    UnknownItem,
)
from distinv._util.messages import (
    FINISH_ADVICE,
    Message,
    join_messages,
    text_of,
    translate,
    with_paths,
)
from distinv.cli.problems import describe
from distinv.client.attempts import still_unknown
from distinv.inventory.protocol.rejections import Reason, error_of

CATALOG = {"line {line}: {cause}": "Zeile {line}: {cause}", "empty": "leer", " or ": " oder "}


def test_nested_messages_are_translated_but_data_is_not():
    cause = join_messages(Message(" or "), [Message("empty"), "empty", "{line}"])
    message = Message("line {line}: {cause}", line=3, cause=cause)
    assert message == "line 3: empty or empty or {line}"
    assert translate(message, CATALOG) == "Zeile 3: leer oder empty oder {line}"


def test_message_survives_an_exception_and_pickling():
    message = Message("line {line}: {cause}", line=3, cause="{}")
    error = pickle.loads(pickle.dumps(InvalidRequest(message)))
    assert translate(text_of(error), CATALOG) == "Zeile 3: {}"


def test_with_paths_changes_no_other_value():
    inner = Message("{path} has {cell}", path="/a/b", cell="/a/b")
    renamed = with_paths(Message("line {line}: {cause}", line=3, cause=inner), lambda path: "b")
    assert translate(renamed, CATALOG) == "Zeile 3: b has /a/b"


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (
            error_of(Reason.NO_ITEM_YET, "with put_item"),
            "'with put_item': create it with `distinv items put` first.",
        ),
        (error_of(Reason.NO_LOCATION_YET, "{}"), "'{}': create it with `distinv locations put`"),
        (error_of(Reason.RETURN_LOCATION_DELETED, "lot"), "Pass --location to"),
        (error_of(Reason.NOTHING_STAYS_OPEN), "Use `distinv release`"),
        (error_of(Reason.NOT_A_SALE, 7), "--no-restock"),
        (error_of(Reason.COUNT_OUTDATED, 2, "A", "main", 1), "`distinv count remove`"),
        (OutcomeUnknown(FINISH_ADVICE, idempotency_key="k"), "repeating the command finishes it"),
        (UnknownItem(), "`distinv items put`"),
    ],
)
def test_command_line_rewords_advice_but_not_data(error, expected):
    assert expected in describe(error)["message"]


def test_command_line_omits_the_advice_for_python():
    message = describe(still_unknown("k", NoLeader()))["message"]
    assert "may have been applied" in message
    assert "resolve" not in message


def test_http_rewords_advice_but_not_data():
    problem = pytest.importorskip("distinv.web.problems").problem
    unknown = error_of(Reason.NO_ITEM_YET, "with put_item")
    assert b"'with put_item': create it with PUT /items/SKU" in problem(unknown).body
    assert b"Use the `outcome` link" in problem(OutcomeUnknown(idempotency_key="key")).body
    assert b"use the `outcome` link" in problem(still_unknown("key", NoLeader())).body


def test_reports_have_only_plain_strings(tmp_path):
    path = tmp_path / "stock.csv"
    path.write_text("sku,on_hand\nCUP,5\ncup,1\nPEN,\nINK,many\n")
    with InventoryStore() as store:
        report = store.import_file(path, kind="set", on_error="skip")
        store.ship({"CUP": 1})
        undone = store.undo_import(report.import_id)
    assert all([report.notes, report.errors, report.questions, undone.remaining])
    msgspec.json.encode([report, undone])  # Both serializers reject subclasses of str.
    xmlrpc.client.dumps((report.notes, attrs.asdict(report.questions[0])))


@pytest.mark.slow
def test_errors_have_only_plain_strings(tmp_path):
    path = tmp_path / "stock.csv"
    path.write_text("this,that\nCUP,5\n")
    with InventoryStore() as store, pytest.raises(AnswerNeeded) as asked:
        store.import_file(path, kind="set")
    with pytest.raises(InvalidRequest) as unreadable:
        Layout.load(path)
    msgspec.json.encode([asked.value.args, vars(asked.value), unreadable.value.args])
