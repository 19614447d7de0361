"""The OpenAPI document takes its texts from docstrings, without the Python-only sections."""

import json
import re

from distinv.web.docstrings import description_of, summary_of
from distinv.web.openapi import document
from distinv.web.operations import OPERATIONS

DOCSTRING = """Ship goods.

    Either all lines are shipped,
    or none.

    Args:
        lines: Quantities by SKU.

    Raises:
        InsufficientStock: If a line is short.
    """


def test_summary_is_the_first_line_of_the_docstring():
    assert summary_of(DOCSTRING) == "Ship goods."
    assert summary_of(None) == ""


def test_description_omits_docstring_sections_such_as_args():
    assert description_of(DOCSTRING) == "Ship goods.\n\nEither all lines are shipped, or none."


def test_openapi_document_has_summaries_and_no_python_sections():
    assert all(each.summary for each in OPERATIONS)
    assert not re.search(r"\b(Args|Attributes|Returns|Raises):", json.dumps(document()))
