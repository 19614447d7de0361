"""How each interface books an event. A class has one method for each movement that it offers."""

import re
from urllib.parse import urlencode

from support.web.asgi_caller import Caller
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv import Line, OrderStatus, sync
from week.shelf import LOCATIONS, MONDAY

_ANSWER_LABELS = {
    "clear": "clear the shortfalls",
    "update": "change such orders",
    "restock": "(?:put the units back|subtract added)",
}


class Interface:
    def __init__(self, shop):
        self.shop = shop

    def reference(self, sale):
        """Return the reference under which the ledger lists a sale of this interface."""
        return sale


def _losses(event):
    return {sku: -quantity for sku, quantity in event.lines.items()}


class BlockingClient(Interface):
    """The command line and HTTP have the same commands and options, and differ only in `_send`."""

    def delivery(self, event):
        self._report("receive", event, location=event.location)

    def sale(self, event):
        self._report("ship", event, location=event.location)

    def take_back(self, event):
        self._report("reverse", event, seq=self.shop.seq_of(event.sale), reason="returned")

    def void(self, event):
        self._send("reverse", seq=self.shop.seq_of(event.sale), reason="correction", happened=True)

    def move(self, event):
        self._report("transfer", event, source=event.location, destination=event.destination)

    def write_off(self, event):
        self._report("adjust", event, lines=_losses(event), location=event.location)

    def count(self, event):
        self._send("open_count", location=event.location)
        (count,) = [count for count in self.shop.office.iter_counts() if count.state == "open"]
        self._send("record_count", count=count.id, lines=event.lines, occurred_at=event.happened_at)
        self._send("apply_count", count=count.id)

    def _report(self, command, event, **fields):
        fields.setdefault("lines", event.lines)
        fields.update(reference=event.reference, occurred_at=event.happened_at, happened=True)
        self._send(command, **fields)

    def _send(self, command, **fields):
        getattr(self.shop.office, command)(**fields)


class Store(BlockingClient):
    """The same methods, in a shop that has no server."""


class AsyncClient(BlockingClient):
    def _send(self, command, **fields):
        self.shop.wait_for(getattr(self.shop.client, command), **fields)


class CommandLine(BlockingClient):
    def _send(self, command, **fields):
        words = command.split("_")[::-1]  # `open_count` is `distinv count open`.
        words += [fields.pop(name) for name in ("seq", "count") if name in fields]
        words += [f"{sku}={quantity}" for sku, quantity in fields.pop("lines", {}).items()]
        options = {"source": "from", "destination": "to", "occurred_at": "occurred-at"}
        for name, value in fields.items():
            words.append(f"--{name}" if value is True else f"--{options.get(name, name)}={value}")
        self.shop.run(*words)


class Http(BlockingClient):
    def _send(self, command, seq=None, count=None, **body):
        routes = {
            "reverse": f"/reverse/{seq}",
            "open_count": "/counts",
            "record_count": f"/counts/{count}/record",
            "apply_count": f"/counts/{count}/apply",
        }
        if "occurred_at" in body:
            body["occurred_at"] = body["occurred_at"].isoformat()
        route = routes.get(command, f"/{command}")
        response = self.shop.wait_for(Caller(self.shop.app), "POST", route, body)
        assert response.status in (200, 201), response.body


class Files(Interface):
    """Each file of orders repeats the earlier ones, as a shop's export does."""

    def __init__(self, shop):
        super().__init__(shop)
        self._orders = []
        self._web_orders = {}

    def delivery(self, event):
        self._write("receive", self._rows(event, event.lines))

    def sale(self, event):
        self._orders += self._rows(event, event.lines, status="paid", sale_reference="")
        self._write("orders", self._orders)

    def take_back(self, event):
        self._orders += self._rows(event, _losses(event), status="paid", sale_reference=event.sale)
        self._write("orders", self._orders)

    def void(self, event):
        for row in self._orders:
            if row["reference"] == event.sale:
                row["status"] = "voided"
        self._write("orders", self._orders)

    def order(self, event):
        self._web_orders[event.row["reference"]] = event.row
        rows = list(self._web_orders.values())
        self._write("orders", rows, changed_orders="update", counted_cancellations="restock")

    def write_off(self, event):
        self._write("adjust", self._rows(event, _losses(event)))

    def count(self, event):
        self._write("set", self._rows(event, event.lines, reason="count"), shortfalls="clear")

    def _rows(self, event, lines, **cells):
        cells.update(
            reference=event.reference, location=event.location, occurred_at=str(event.happened_at)
        )
        return [{"sku": sku, "quantity": str(units), **cells} for sku, units in lines.items()]

    def _write(self, kind, rows, **answers):
        path = self.shop.folder / f"{kind}.csv"
        table = [rows[0].keys(), *(row.values() for row in rows)]
        path.write_text("".join(",".join(map(str, cells)) + "\n" for cells in table))
        self._import(path, kind, happened=kind != "set", **answers)

    def _import(self, path, kind, happened, **answers):
        report = self.shop.office.import_file(path, kind=kind, happened=happened, **answers)
        assert report.errors == ()


class FilesByCommand(Files):
    def _import(self, path, kind, happened, **answers):
        options = ["--happened"] if happened else []
        options += [f"--{name.replace('_', '-')}={value}" for name, value in answers.items()]
        self.shop.run("import", path, f"--kind={kind}", *options)


class FilesByHttp(Files):
    def _import(self, path, kind, happened, **answers):
        query = urlencode({"happened": str(happened).lower(), **answers})
        route = f"/imports/{kind}?{query}"
        response = self.shop.wait_for(Caller(self.shop.app), "POST", route, body=path.read_bytes())
        assert response.json.get("errors") == [], response.body


class Clerk:
    """Submits the page's forms as rendered, with their defaults and without JavaScript."""

    def __init__(self, shop):
        self._shop = shop
        self.tab = Tab(shop.app)

    def open(self, path):
        self._shop.wait_for(self.tab.open, path)

    def field_labelled(self, label):
        return re.search(f'name="([^"]*)"[^>]*aria-label="{label}', self.tab.html)[1]

    def answer_if_offered(self, label):
        pattern = rf'name="([^"]*)" value="(\d+)">\s*<span>{label}'
        if choice := re.search(pattern, self.tab.html, re.IGNORECASE):
            self.submit("answer", **{choice[1]: choice[2]})

    def submit(self, name, **typed):
        """Submit the first form with this id, action or path."""
        for form in forms_in(self.tab.html):
            called = form.called(name)
            if called or name == form.address.partition("?")[0]:
                self._shop.wait_for((called or form).submit, self.tab, **typed)
                return
        raise AssertionError(f"no form {name!r} in: {self.tab.text}")


class PageUploads(Files):
    def _import(self, path, kind, happened, **answers):
        clerk = Clerk(self.shop)
        clerk.open("/ui/files?location=main")
        clerk.submit("upload", file=path.read_text(), kind=kind)
        for value in answers.values():
            clerk.answer_if_offered(_ANSWER_LABELS[value])
        clerk.submit("book")
        assert "Booked:" in clerk.tab.text


class PageForms(Interface):
    def __init__(self, shop):
        super().__init__(shop)
        self._clerk = Clerk(shop)

    def delivery(self, event):
        self._scan("delivery", event, delivery_note=event.reference)

    def sale(self, event):
        self._scan("sale", event, reference=event.reference)

    def take_back(self, event):
        self._open_sale(event)
        ((sku, quantity),) = event.lines.items()
        field = self._clerk.field_labelled(f"Quantity of {sku}")
        self._clerk.submit("return", arrived_at=self._time(event), **{field: quantity})

    def void(self, event):
        self._open_sale(event)
        self._clerk.submit("/ui/undo")
        if "Did the goods come back?" in self._clerk.tab.text:
            self._clerk.submit("/ui/undo", returned="no")

    def move(self, event):
        self._scan("move", event, destination=event.destination)
        if 'value="book anyway"' in self._clerk.tab.html:  # The source would be short.
            self._clerk.submit("draft", do="book anyway")

    def write_off(self, event):
        self._scan("write-off", event, reason="damaged")

    def count(self, event):
        for sku, quantity in event.lines.items():
            self._clerk.open(f"/ui/article?sku={sku}&location={event.location}")
            self._clerk.submit("count", quantity=quantity, arrived_at=self._time(event))

    def _scan(self, kind, event, **typed):
        codes = [sku for sku, quantity in event.lines.items() for _ in range(quantity)]
        self._clerk.open(f"/ui/scan?location={event.location}")
        self._clerk.submit("draft", do=f"kind {kind}")
        self._clerk.submit("draft", do="add", code="\n".join(codes))
        self._clerk.submit("draft", do="book", arrived_at=self._time(event), **typed)

    def _open_sale(self, event):
        seq = self.shop.seq_of(event.sale)
        self._clerk.open(f"/ui/booking?seq={seq}&location={event.location}")

    def _time(self, event):
        return f"{event.happened_at:%Y-%m-%dT%H:%M}"


class Till(Interface):
    def __init__(self, shop):
        super().__init__(shop)
        self._receipts = {}
        self._tills = {}
        for name in LOCATIONS:
            options = {"journal": shop.folder / f"{name}.db", "clock": shop.now_us}
            till = sync.Till(shop.office, name, location=name, background=False, **options)
            self._tills[name] = shop.stack.enter_context(till)

    def sale(self, event):
        till = self._tills[event.location]
        receipt = till.sell(event.reference, event.lines, occurred_at=event.happened_at)
        self._receipts[event.reference] = receipt
        assert till.sync(), till.unbooked()

    def take_back(self, event):
        till = self._tills[event.location]
        sale = self._receipts[event.sale]
        till.take_back(event.reference, event.lines, sale=sale, occurred_at=event.happened_at)
        assert till.sync(), till.unbooked()

    def void(self, event):
        till = self._tills[event.location]
        till.void(event.sale)
        assert till.sync(), till.unbooked()


class Checkout(Interface):
    def __init__(self, shop):
        super().__init__(shop)
        self._checkout = sync.Checkout(shop.office, "web", locations=LOCATIONS, since=MONDAY)

    def reference(self, sale):
        return self._checkout.reference(sale)

    def sale(self, event):
        lines = [Line(sku, quantity, event.location) for sku, quantity in event.lines.items()]
        status = OrderStatus("shipped", lines, occurred_at=event.happened_at)
        self._checkout.reconcile(lambda _: status, orders=[event.reference])
