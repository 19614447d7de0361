"""A message keeps its values, so that no interface has to read them back from its text."""

import pickle

from distinv import InvalidRequest
from distinv._util.messages import Message, join_messages, text_of, translate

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
