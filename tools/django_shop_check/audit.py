"""Comparisons of orders with money and stock. Each function yields the problems that it finds."""

from collections import Counter

PRICE_CENTS = 500


def audit_money(orders, payments):
    """Each sold order is paid once and in full, and only cancelled orders are refunded."""
    due = {}
    for order in orders.values():
        if order["state"] in ("paid", "shipped"):
            units = sum(order["basket"].values())
            due[order["payment"]] = units * PRICE_CENTS
    taken = {payment: cents for payment, state, cents in payments if state == "paid"}
    yield from differences("payment", due, taken)
    for payment, state, _ in payments:
        number = payment.partition("/")[0]
        if state == "refunded" and orders[number]["state"] != "cancelled":
            yield f"payment {payment} was refunded, but its order is not cancelled"


def audit_stock(orders, opening, inventory):
    """The sold orders equal the committed and shipped units, and nothing else is held."""
    expected = {}
    committed = Counter()
    shipped = Counter()
    for number, order in orders.items():
        lines = {sku: units for sku, units in order["basket"].items() if sku in opening}
        for sku, units in lines.items():
            if order["state"] == "paid":
                expected[f"checkout:web:{number}", "committed", sku] = units
                committed[sku] += units
            elif order["state"] == "shipped":
                expected[f"checkout:web:{number}", "shipped", sku] = units
                shipped[sku] += units
    found = Counter()
    for reservation in inventory.iter_reservations():
        for line in reservation.fulfilled:
            found[reservation.reference, "shipped", line.sku] += line.quantity
        if reservation.state not in ("released", "fulfilled"):
            for line in reservation.lines:
                found[reservation.reference, reservation.state, line.sku] += line.quantity
    yield from differences("reservation", expected, found)

    for sku, units in opening.items():
        level = inventory.level(sku)
        on_hand = units - shipped[sku]
        if (level.on_hand, level.available) != (on_hand, on_hand - committed[sku]):
            yield f"{level} should have {on_hand} on hand and {committed[sku]} committed"


def audit_promises(orders, customers):
    """No customer was wrongly refused, and everything that the shop confirmed is still true."""
    if not any(customer.confirmed for customer in customers):
        yield "no request succeeded"
    for customer in customers:
        for complaint in customer.complaints:
            yield f"order {customer.number}: {complaint}"
        order = orders.get(customer.number, {})
        for answer in customer.confirmed:
            if answer["basket"] != order.get("basket"):
                yield f"order {customer.number} was confirmed as {answer}, but is {order}"
            elif answer["state"] not in ("paid", order["state"]):
                yield f"order {customer.number} is no longer {answer['state']}"


def differences(kind, expected, found):
    for key in sorted(expected.keys() | found.keys()):
        if expected.get(key) != found.get(key):
            yield f"{kind} {key}: expected {expected.get(key)}, found {found.get(key)}"
