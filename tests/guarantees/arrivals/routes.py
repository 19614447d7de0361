"""One attempt to enter goods through each route. It returns the obstacle that it meets, if any."""

import re
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

from support.web.asgi_caller import Caller
from support.web.tab import Tab

from arrivals import obstacles
from arrivals.obstacles import ALREADY_ENTERED, Obstacle, Offer, Step
from arrivals.tally import Goods
from distinv import (
    AnswerNeeded,
    DistinvError,
    ImportRejected,
    InventoryClient,
    LiveStock,
    Question,
    Rejected,
)


@dataclass
class Entry:
    """The facts that a user states about goods, and the answers that the user has given."""

    goods: Goods
    lines: dict[str, int]
    time: datetime | None = None
    against: str | None = None
    is_receipt: bool = False
    """Whether a return is entered with `receive`, under the reference of its order."""
    has_only_day: bool = False
    """Whether a file has the day of `time`, but no time of day."""
    was_asked_for_time: bool = False
    answers: dict[str, Any] = field(default_factory=dict)


def _call_of(entry: Entry) -> tuple[str, dict[str, Any]]:
    """Return the name and the arguments of a method."""
    goods = entry.goods
    if goods.kind == "turned back":
        name = "close_incoming"
        arguments = {"incoming": goods.record.name, "goods": "returned"}
    elif goods.kind == "delivery":
        name = "receive"
        arguments = {"lines": entry.lines, "location": goods.location, "against": entry.against}
        arguments["reference"] = goods.number or None
    elif entry.is_receipt:
        name = "receive"
        arguments = {"lines": entry.lines, "location": goods.location, "reason": "returned"}
        arguments["reference"] = goods.sale.number
    else:
        name = "take_back"
        arguments = {"order": goods.sale.number, "lines": entry.lines, "reference": goods.number}
    arguments = arguments | {"occurred_at": entry.time} | entry.answers
    return name, {key: value for key, value in arguments.items() if value is not None}


class PythonRoute:
    def __init__(self, client: InventoryClient) -> None:
        self._client = client

    async def attempt(self, entry: Entry) -> Obstacle | None:
        name, arguments = _call_of(entry)
        try:
            await getattr(self._client, name)(**arguments)
        except AnswerNeeded as error:
            (question,) = error.questions
            answers = [answer.options for answer in question.answers]
            return obstacles.of_count_question(question.text, answers)
        except Rejected as error:
            return obstacles.of_refusal(str(error))
        return None


class HttpRoute:
    def __init__(self, app: Any) -> None:
        self._call = Caller(app)

    async def attempt(self, entry: Entry) -> Obstacle | None:
        name, body = _call_of(entry)
        path = "/" + name.replace("_", "-")
        if name == "close_incoming":
            path = f"/incoming/{body.pop('incoming')}/close"
        if isinstance(body.get("occurred_at"), datetime):
            body["occurred_at"] = body["occurred_at"].isoformat()
        response = await self._call("POST", path, body)
        if response.status == 200:
            return None
        problem = response.json
        if problem.get("questions"):
            (question,) = problem["questions"]
            answers = [answer["options"] for answer in question["answers"]]
            return obstacles.of_count_question(question["text"], answers)
        return obstacles.of_refusal(problem["detail"])


class PageRoute:
    """Fills in a new form, or after an obstacle the form that the page has sent back."""

    def __init__(self, app: Any, client: InventoryClient, stock: LiveStock) -> None:
        self._tab = Tab(app)
        self._stock = stock
        self._client = client
        self._entry: Entry | None = None

    async def attempt(self, entry: Entry) -> Obstacle | None:
        await self._stock.catch_up()
        is_repeated = entry is self._entry
        self._entry = entry
        fields = dict(entry.answers)
        if entry.was_asked_for_time:
            fields["counted"] = "no"
        # The form that closes a shipment has a field for the time only if it asks for one.
        if entry.time and (entry.goods.kind != "turned back" or entry.was_asked_for_time):
            fields |= {"arrived_at": f"{entry.time:%FT%R}", "utc_offset": f"{entry.time:%:z}"}
        tab = self._tab
        if entry.goods.kind == "delivery":
            if not is_repeated:
                await self._scan(entry)
            await tab.form("draft").submit(tab, **{"do": "book"} | fields)
        elif entry.goods.kind == "turned back":
            if not is_repeated:
                await tab.open(f"/ui/incoming/record?reference={entry.goods.record.name}&close=1")
            if "Yes, close it" not in tab.text:
                return Obstacle("finished", tab.text, [ALREADY_ENTERED])
            await tab.press("Yes, close it", goods="returned", **fields)
        else:
            quantities = await self._open_sale(entry.goods)
            if "Book the return" not in tab.text:
                return Obstacle("finished", tab.text, [ALREADY_ENTERED])
            fields |= {"reference": entry.goods.number, "to": ""}
            await tab.form("return").submit(tab, **quantities, **fields)
        return self._obstacle()

    async def _scan(self, entry: Entry) -> None:
        tab = self._tab
        goods = entry.goods
        await tab.open("/ui/scan?kind=delivery")
        codes = [sku for sku, quantity in entry.lines.items() for _ in range(quantity)]
        fields = {"code": "\n".join(codes), "delivery_note": goods.number}
        fields["location"] = goods.location
        if entry.against:
            fields["against"] = "distinv:none" if entry.against == "none" else entry.against
        await tab.form("draft").submit(tab, do="add", **fields)

    async def _open_sale(self, goods: Goods) -> dict[str, str]:
        """Open the page of a sale, and return the fields for the returned quantities."""
        entries = await self._client.ledger(reference=goods.sale.number)
        await self._tab.open(f"/ui/booking?seq={entries.items[0].seq}")
        rows = re.findall(r'(?s)article\?sku=(\w+).*?name="(quantity\.\d+)"', self._tab.html)
        return {name: str(goods.units[sku]) for sku, name in rows}

    def _obstacle(self) -> Obstacle | None:
        html = self._tab.html
        problem = re.search('<p id="problem".*?>(.*?)</p>', html)
        if problem is None:
            assert self._tab.status == 200, self._tab.text
            return None
        text = problem[1]
        confirm = {"do": "book anyway"}
        if "Choose their order or shipment" in text:
            select = html.partition('<select name="against">')[2].partition("</select>")[0]
            offers = []
            for value in re.findall('value="(.+?)"', select.replace('value=""', "")):
                claim = obstacles.belongs_to(value.removeprefix("distinv:"))
                offers.append(Offer(claim, {"against": value}))
            return Obstacle("record_needed", text, offers)
        if "the count" in text:
            return Obstacle("counted", text, _count_offers(html))
        if "counted since" in text:
            offers = [Offer(obstacles.is_counted, Step.WAIT_FIVE_MINUTES)]
            return Obstacle("counted_since_return", text, offers)
        if "such as a second pallet?" in html:
            offers = [ALREADY_ENTERED, Offer(obstacles.is_second_pallet, confirm)]
            return Obstacle("note_is_booked", text, offers)
        if "Are the goods already here?" in html:
            offers = [Offer(obstacles.is_diverted, confirm)]
            return Obstacle("promised_at_destination", text, offers)
        if "Correct this time, or undo the dispatch" in text:
            steps = Step.CORRECT_THE_TIME, Step.DATE_THE_DISPATCH
            offers = [Offer(obstacles.always, step) for step in steps]
            return Obstacle("arrives_before_dispatch", text, offers)
        if "is no longer open" in text or "has none of these goods" in text:
            return Obstacle("finished", text, [ALREADY_ENTERED])
        return Obstacle("unknown", text)


def _count_offers(html: str) -> list[Offer]:
    question = html.partition('id="counted-question"')[2].partition("</fieldset>")[0]
    times = [datetime.fromisoformat(time) for time in re.findall('datetime="(.*?)"', question)]
    offers = [Offer(obstacles.arrived_before(times[0]), {"counted": "yes"})]
    if "enter their time" in question:
        offers.append(Offer(obstacles.arrived_before(times[1]), Step.STATE_THE_TIME))
    return [*offers, Offer(obstacles.arrived_after(times[0]), {"counted": "no"})]


class FileRoute:
    def __init__(self, client: InventoryClient, folder: Path) -> None:
        self._client = client
        self._path = folder / "goods.csv"

    async def attempt(self, entry: Entry) -> Obstacle | None:
        goods = entry.goods
        options: dict[str, Any] = {"kind": "orders"}
        columns = {"location": goods.location}
        if goods.kind == "return":
            columns["reference"] = goods.number
            lines = {sku: -quantity for sku, quantity in entry.lines.items()}
        else:
            options = {"kind": "receive", "against": entry.against}
            lines = entry.lines
            if goods.number:
                columns["delivery note"] = goods.number
        if entry.time and entry.has_only_day:
            columns["delivered"] = f"{entry.time:%F}"
        elif entry.time:
            columns["occurred_at"] = entry.time.isoformat()
        try:
            report = await self.load(lines, columns, **options | entry.answers)
        except AnswerNeeded as error:
            return _of_question(error.questions[0])
        except ImportRejected as error:
            report = error.report
        except DistinvError as error:
            return Obstacle("unknown", str(error))
        if report.questions:
            return _of_question(report.questions[0])
        if report.errors:
            return obstacles.of_refusal(report.errors[0].message)
        return None

    async def load(self, lines: dict[str, int], columns: dict[str, str], **options: Any) -> Any:
        rows = [["sku", "quantity", *columns]]
        rows += [[sku, str(quantity), *columns.values()] for sku, quantity in lines.items()]
        self._path.write_text("".join(",".join(row) + "\n" for row in rows))
        return await self._client.import_file(self._path, **options)


def _of_question(question: Question) -> Obstacle:
    answers = [answer.options for answer in question.answers]
    return obstacles.of_import_question(question.kind, question.text, answers)
