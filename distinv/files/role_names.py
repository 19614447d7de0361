"""The words by which messages refer to the roles of columns."""

from distinv._util.messages import Message, term

_NAMES = {
    "sku": Message("SKU"),
    "on_hand": Message("stock"),
    "occurred_at": Message("time"),
    "name_part": Message("addition to the name"),
    "against": Message("number of the purchase order"),
    "due": Message("due date"),
    "pack_size": Message("pack size"),
    "reorder_point": Message("reorder point"),
    "reorder_up_to": Message("level to fill up to"),
    "reorder_multiple": Message("order multiple"),
    "reorder_location": Message("location of the reorder point"),
    "returned_quantity": Message("returned quantity"),
    "returned_at": Message("time of the return"),
    "received_quantity": Message("received quantity"),
    "cancelled_quantity": Message("cancelled quantity"),
    "sale_reference": Message("original order number"),
}


def role_name(role: str) -> Message:
    """Return a role in everyday words. Only options and layouts need names such as `on_hand`."""
    return _NAMES.get(role) or term(role)
