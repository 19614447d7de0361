"""The page's side of `api.history.surplus`. `templates/goods/counted_deliveries.html` asks."""

from distinv.files.booking.documents.records import outstanding_of
from distinv.model import Count
from distinv.web.page.frame.visit import Visit

ANSWER_FIELD = "counted"
"""The form field with the answer: "yes", "no", or nothing."""


async def records_of_surplus(visit: Visit, count: Count) -> list[str]:
    """Return the references of the open records that may explain a stocktake's surplus."""
    found = [line.sku for line in count.lines if line.variance > 0 and not line.superseded]
    skus = {sku for sku in found if visit.stock.copy.level(sku, count.location).incoming}
    if not skus:
        return []
    return [
        record.reference
        async for record in visit.client.iter_incoming(location=count.location)
        if skus & outstanding_of(record).keys()
    ]
