"""The question after "Count again": which time applies, and may the parts of others be removed?"""

from starlette.responses import Response

from distinv.api.history.stocktake_copies import StocktakeCopy
from distinv.web.page.counting import counting_device, line_changes
from distinv.web.page.counting.joining import read_stocktake
from distinv.web.page.frame.visit import Visit


async def must_ask(visit: Visit, number: int, sku: str) -> bool:
    """Return whether a form that counts an item again lacks an answer."""
    stocktake = await read_stocktake(visit, number)
    if "recount" in visit.form or not stocktake.is_open or sku not in stocktake.lines:
        return False
    has_time = line_changes.typed_text(visit) or counting_device.recall(visit)
    return bool(has_time) or _has_parts_of_others(visit, stocktake, sku)


def ask(visit: Visit, stocktake: StocktakeCopy, sku: str) -> Response:
    """Show the question, or the stocktake if the line is gone, as it is after the Back button."""
    may_count = stocktake.is_open and visit.may("count", [stocktake.header.location])
    if not may_count or sku not in stocktake.lines:
        return visit.redirect(visit.address(again=""))
    is_shared = _has_parts_of_others(visit, stocktake, sku)
    return visit.render("counting/recount", line=stocktake.lines[sku], is_shared=is_shared)


def _has_parts_of_others(visit: Visit, stocktake: StocktakeCopy, sku: str) -> bool:
    """Return whether somebody else has entered a part of a line that is still in force."""
    if stocktake.lines[sku].superseded:
        return False
    return any(part.note != counting_device.note(visit) for part in stocktake.parts[sku].parts)
