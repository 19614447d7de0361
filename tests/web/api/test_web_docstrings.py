"""The OpenAPI document takes its texts from docstrings, without the Python-only sections."""

import json
import re

from distinv.web.docstrings import description_of
from distinv.web.openapi import document

DOCSTRING = """Ship goods.

    Either all lines are shipped,
    or none.

    Args:
        lines: Quantities by SKU.

    Raises:
        InsufficientStock: If a line is short.
    """


def test_description_omits_docstring_sections_such_as_args():
    assert description_of(DOCSTRING) == "Ship goods.\n\nEither all lines are shipped, or none."


def test_openapi_document_has_summaries_and_no_python_sections():
    paths = document()["paths"]
    assert all(each["summary"] for methods in paths.values() for each in methods.values())
    assert paths["/transfer"]["post"]["summary"] == "Move stock from one location to another."
    assert not re.search(r"\b(Args|Attributes|Returns|Raises):", json.dumps(document()))
