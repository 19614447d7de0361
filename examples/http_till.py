"""Send a till's sales over HTTP, so that it can keep selling while it is offline.

Import this module, or port it to your till's language. `http` is an `httpx.Client` for
`distinv web`, and `sales` holds the records on the till's disk. http_till.md, beside this file,
describes their fields.
"""

from datetime import UTC, datetime, timedelta

DAY = timedelta(days=1)


def send_sales(http, sales):
    """Book the sales that this cluster has not confirmed. Call it again after any error."""
    cluster = http.get("/cluster").raise_for_status().json()["cluster_id_str"]
    for sale in sales:
        if sale.booked_in == cluster:
            continue
        response = send(http, sale)
        if response.is_success and sale.is_void:
            response = void(http, sale, response.json())
        if response.is_server_error:
            response.raise_for_status()
        if not response.is_success and response.json()["code"] != "already_exists":
            sale.problem = response.json()["detail"]  # Show it to the staff.
            continue
        sale.problem = None
        sale.booked_in = cluster


def send(http, sale):
    """Return the response that books the sale, or the one that finds it in the ledger."""
    if datetime.now(UTC) - sale.time > DAY:  # Its idempotency key may have expired.
        since = (sale.time - DAY).isoformat()
        search = {"reference": sale.receipt, "sku": sale.sku, "since": since}
        found = http.get("/ledger", params=search)
        while found.is_success and not found.json()["items"] and found.json()["next"]:
            found = http.get("/ledger", params=search | {"after": found.json()["next"]})
        if not found.is_success or found.json()["items"]:
            return found
    body = {
        "lines": {sale.sku: abs(sale.quantity)},
        "location": sale.location,
        "reference": sale.receipt,
        "occurred_at": sale.time.isoformat(),
        "happened": True,
    }
    headers = {"Idempotency-Key": sale.key}
    if sale.quantity < 0:
        return http.post("/receive", json=body | {"reason": "returned"}, headers=headers)
    return http.post("/ship", json=body, headers=headers)


def void(http, sale, booked):
    """Undo a booked sale. If somebody else has undone it, the response is `already_exists`."""
    seq = booked["items"][0]["seq"] if "items" in booked else booked["seq"]
    body = {"reason": "correction", "happened": True}
    return http.post(f"/reverse/{seq}", json=body, headers={"Idempotency-Key": f"{sale.key}/void"})
