"""Each reason for a rejection has a text of its own on the page."""

from collections import defaultdict
from string import Formatter

import pytest

from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.testing import jumping_clock
from distinv.web.page.frame.error_texts import Explainer
from distinv.web.page.frame.language import LANGUAGES

pytestmark = pytest.mark.anyio

SAME_TEXT = [
    {"TOO_FEW", "SEVERAL_TOO_FEW", "BELOW_COMMITTED", "SEVERAL_BELOW_COMMITTED"},
    {"NO_ITEM", "NO_ITEM_YET"},
    {"COUNT_APPLIED", "COUNT_DISCARDED"},
    {"NOT_RETURNABLE", "ORDER_NOT_RETURNABLE", "RETURN_WAS_RECEIVED"},
    {"HISTORY_TOO_LONG", "HISTORY_MISSING", "HISTORY_UNCERTAIN"},
    {"COUNTED_SINCE_ARRIVAL", "COUNTED_SINCE_RETURN"},
    {"ARRIVES_BEFORE_DISPATCH", "COUNTED_BEFORE_DISPATCH"},
]
"""The reasons that mean the same to a shop's staff."""


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def rejection(reason):
    fields = [name for _, name, *_ in Formatter().parse(reason.template) if name is not None]
    return error_of(reason, *range(1, len(fields) + 1))


@pytest.mark.parametrize("language", LANGUAGES.values(), ids=LANGUAGES)
async def test_reasons_share_a_text_only_if_they_mean_the_same(shop, language):
    explainer = Explainer(language, shop.stock, None, False)
    reasons_by_text = defaultdict(set)
    for reason in Reason:
        if reason is not Reason.INVALID:
            reasons_by_text[explainer.explain(rejection(reason))].add(reason.name)
    assert [names for names in reasons_by_text.values() if len(names) > 1] == SAME_TEXT
    assert "" not in reasons_by_text
    assert not any("für die Administration" in text for text in reasons_by_text)


async def test_used_reference_is_not_called_a_closed_stocktake(shop):
    explainer = Explainer(LANGUAGES["en"], shop.stock, None, True)
    text = explainer.explain(error_of(Reason.REFERENCE_IN_USE, "T-3"))
    assert text.startswith("'T-3' is already the reference of a purchase order or shipment.")
