"""A shop's owner who imports files, and answers each question truthfully from what she knows.

She sees only what a person sees: the questions, their offered answers, and the reports. For a new
kind of question, add a method to `Owner.answerers`. Any other kind fails the test.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

from attrs import field, frozen

from distinv import Answer, AnswerNeeded, ImportReport, InvalidRequest, InventoryStore, Question
from support.files.reports import report_of

QUESTIONS_PER_FILE_MAX = 20
SAVED_OPTIONS = {"daily_numbers", "hours", "sales_reports", "source"}
"""After an answer with one of these, she saves the layout for the next files of that source."""
SAVED_ORDER_OPTIONS = {"missing_orders", "returns", "statuses", "times"}
"""She does the same after these answers about an export of orders."""


@frozen
class Goods:
    """The goods behind a line of a file."""

    key: Hashable
    """Is equal in all files that list these goods."""
    sku: str
    units: int
    """The quantity as it is written, which may be a typing error."""
    earliest: datetime
    latest: datetime
    """She knows that the goods moved in this period, but no more."""
    day: str = ""
    """The line's date, if the file has a document for each day."""


@frozen(kw_only=True)
class OrderFacts:
    """What the owner knows about an order."""

    leaving: Sequence[Goods]
    """All of its goods, with the time at which they leave. That may be in the future."""
    returning: Sequence[Goods]
    """The goods that have come back, with that time."""
    is_put_back_by_hand: bool


@frozen(kw_only=True)
class Facts:
    """What the owner knows about a file."""

    source: str
    """The till or the supplier."""
    goods: Sequence[Goods] = ()
    """The goods in the readable lines."""
    counted_at: datetime | None = None
    true_dates: str = ""
    """The heading of the column that says when the goods moved, if there is one."""
    hours: str = ""
    """The hours outside which this source's goods never move, such as `09:00-18:00`."""
    has_daily_numbers: bool = False
    """Whether the receipt numbers restart each day."""
    sales_reports: str = ""
    """Either `cumulative` or `separate`, if that holds for all files of this source."""
    orders: Mapping[str, OrderFacts] = field(factory=dict)
    """All orders of this source by their number, even those that the file lacks."""
    statuses: Mapping[str, str] = field(factory=dict)
    """The meanings of the statuses, by their names in lower case."""
    is_month_first: bool = False
    lists_returns: bool = False
    """Whether each return is in the next file, and is never booked by hand."""
    corrects: Facts | None = None
    """The delivery note of which this is the corrected version."""


@frozen
class PastImport:
    import_id: str
    facts: Facts
    new_goods: Sequence[Goods]


@frozen
class Case:
    """A question, and the import that has asked it."""

    question: Question
    facts: Facts
    path: Path
    options: dict[str, Any]

    def offered(self, option: str) -> list[Answer]:
        return [answer for answer in self.question.answers if option in answer.options]

    def answer_with(self, **options: Any) -> Answer | None:
        """Return the offered answer that has exactly these options."""
        return next((each for each in self.question.answers if each.options == options), None)


class Owner:
    def __init__(self, store: InventoryStore, recount: Callable[[list[str]], None]) -> None:
        """`recount` counts the shelves of some items now, and books the result."""
        self.store = store
        self.recount = recount
        self.asked: list[Question] = []
        self.log: list[str] = []
        self.imports: list[PastImport] = []
        self.layouts = {}
        self.answerers: dict[str, Callable[[Case], Answer | None]] = {
            "after_undo": self._whether_undone_goods,
            "came_back": self._whether_back,
            "changed_order": self._why_number_recurs,
            "count_included": self._whether_counted,
            "figures_time": self._when_counted,
            "happened": lambda case: case.answer_with(happened=True),
            "left_before_count": self._when_left,
            "missing_orders": lambda case: case.answer_with(missing_orders="shipped"),
            "moved": self._when_moved,
            "put_back": self._whether_put_back,
            "repeated_file": self._whether_booked,
            "status": self._what_status_means,
            "time": self._which_dates,
            "unedited_figures": lambda case: case.answer_with(unedited_figures="skip"),
        }

    def enter(self, path: Path, facts: Facts, **options: Any) -> ImportReport:
        """Import a file, and answer until it is booked."""
        if facts.source in self.layouts:
            options["layout"] = self.layouts[facts.source]
        for _ in range(QUESTIONS_PER_FILE_MAX):
            try:
                report = report_of(self.store.import_file, path, **options)
            except AnswerNeeded as error:
                questions = error.questions
            else:
                if not report.questions:
                    self._remember(report, facts, options)
                    return report
                questions = report.questions
            for question in _answered_together(questions):
                options = self._answer(Case(question, facts, path, options)).added_to(options)
        raise AssertionError(f"the questions do not end: {questions}")

    def book_count(self, send: Callable[..., object], facts: Facts) -> None:
        """Call a method that books a count, and answer until it does."""
        options: dict[str, Any] = {}
        for _ in range(QUESTIONS_PER_FILE_MAX):
            try:
                send(**options)
            except AnswerNeeded as error:
                case = Case(error.questions[0], facts, Path(), options)
                options = self._answer(case).added_to(options)
            else:
                return
        raise AssertionError(f"the questions do not end: {case.question}")

    def _answer(self, case: Case) -> Answer:
        question = case.question
        self.asked.append(question)
        self.log.append(f"asked {question.kind}: {question.text}")
        assert question.kind in self.answerers, f"unexpected: {question}"
        answer = self.answerers[question.kind](case)
        assert answer is not None, f"no answer is true: {question}"
        self.log.append(f"answered {answer.label}: {answer.usage}")
        return answer

    def _remember(self, report: ImportReport, facts: Facts, options: dict[str, Any]) -> None:
        self.imports = [past for past in self.imports if past.import_id != options.get("replaces")]
        self.imports.append(PastImport(report.import_id, facts, self._not_booked(facts.goods)))
        saved = SAVED_OPTIONS | SAVED_ORDER_OPTIONS if facts.orders else SAVED_OPTIONS
        if saved & options.keys():
            self.layouts[facts.source] = report.layout

    def import_corrected_by(self, facts: Facts) -> str | None:
        return next((past.import_id for past in self.imports if past.facts is facts.corrects), None)

    def _not_booked(self, goods: Iterable[Goods]) -> list[Goods]:
        booked = {(each.key, each.units) for past in self.imports for each in past.new_goods}
        return [each for each in goods if (each.key, each.units) not in booked]

    # --- times ----------------------------------------------------------------------------------

    def _when_counted(self, case: Case) -> Answer:
        return Answer("type the time", {"occurred_at": case.facts.counted_at})

    def _which_dates(self, case: Case) -> Answer | None:
        for answer in case.offered("times"):
            used = [label for label, use in answer.options["times"].items() if use != "ignore"]
            if "".join(used) == case.facts.true_dates:
                return answer
        return None

    def _when_moved(self, case: Case) -> Answer | None:
        for answer in case.offered("hours"):
            if _has_true_hours(answer, case.facts):
                return answer
        subject = case.question.subject
        if subject.startswith("return"):
            return self._when_returned(case)
        goods = _lines_about(subject, case.facts.goods)
        if answer := _true_side(case, self._not_booked(goods) or goods):
            return answer
        partly = case.answer_with(moved={subject: "partly"})
        try:
            self.store.import_file(case.path, **partly.added_to(case.options))
        except InvalidRequest as error:
            return self._count_again(str(error), goods)
        raise AssertionError("goods that a count divides were booked")

    def _whether_counted(self, case: Case) -> Answer | None:
        question = case.question
        day = f"{case.facts.counted_at:%F}"
        goods = [
            each
            for past in self.imports
            if past.import_id in question.subject
            for each in _lines_about(day, past.new_goods or past.facts.goods)
        ]
        return _true_side(case, goods) or self._count_again(question.text, goods)

    def _count_again(self, text: str, goods: Iterable[Goods]) -> Answer:
        """Count the items that a message names. The import is then simply repeated."""
        skus = sorted({each.sku for each in goods if repr(each.sku) in text})
        assert skus, f"no item to count: {text}"
        self.recount(skus)
        return Answer(f"count {len(skus)} items again", {})

    # --- orders ---------------------------------------------------------------------------------

    def _what_status_means(self, case: Case) -> Answer | None:
        name = case.question.subject
        return case.answer_with(statuses={name: case.facts.statuses.get(name.lower())})

    def _when_left(self, case: Case) -> Answer | None:
        facts = case.facts
        month_first = case.answer_with(times={facts.true_dates: "month-first"})
        if month_first and facts.is_month_first:
            return month_first
        order = facts.orders[case.question.subject]
        return _true_side(case, _named_in(case.question, order.leaving))

    def _when_returned(self, case: Case) -> Answer | None:
        if answer := _about_all_returns(case):
            return answer
        orders = case.facts.orders
        _, _, number = case.question.subject.partition(":")
        asked = [orders[number]] if number else orders.values()
        goods = [each for order in asked for each in order.returning]
        return _true_side(case, _named_in(case.question, goods))

    def _whether_back(self, case: Case) -> Answer | None:
        number = case.question.subject
        is_back = bool(case.facts.orders[number].returning)
        return case.answer_with(came_back={number: "yes" if is_back else "no"})

    def _whether_put_back(self, case: Case) -> Answer | None:
        if answer := _about_all_returns(case):
            return answer
        subject = case.question.subject
        number, _, _ = subject.partition(":")
        is_booked = case.facts.orders[number.removeprefix("R")].is_put_back_by_hand
        return case.answer_with(came_back={subject: "booked" if is_booked else "yes"})

    # --- repeats --------------------------------------------------------------------------------

    def _why_number_recurs(self, case: Case) -> Answer | None:
        facts = case.facts
        is_first_file = all(past.facts.source != facts.source for past in self.imports)
        if is_first_file and case.offered("source"):
            return _naming_the_till(case)
        return case.answer_with(daily_numbers=facts.has_daily_numbers)

    def _whether_undone_goods(self, case: Case) -> Answer | None:
        """A new note of a standing order can have the same mistake as one that was replaced."""
        are_further_goods = bool(self._not_booked(case.facts.goods))
        return case.answer_with(after_undo="all" if are_further_goods else "rest")

    def _whether_booked(self, case: Case) -> Answer | None:
        name = case.question.subject
        if "replaces" in case.options:  # The original was further goods, and so is its correction.
            return case.answer_with(documents={name: "book"})
        if corrected := self.import_corrected_by(case.facts):
            return self._replacing(case, [corrected]) or Answer("name it", {"replaces": corrected})
        goods = _lines_about(name, case.facts.goods)
        if not self._not_booked(goods):
            return case.answer_with(documents={name: "skip"})
        keys = {each.key for each in goods}
        replaced = [
            past.import_id
            for past in self.imports
            if any(each.key in keys for each in past.new_goods)
        ]
        if replaced:
            # A completed note can also happen to resemble another one, which it does not correct.
            is_guess = "may be a correction" in case.question.text
            further = case.answer_with(documents={name: "book"}) if is_guess else None
            return self._replacing(case, replaced) or further
        if self._is_about_other_source(case) and case.offered("source"):
            return _naming_the_till(case)
        further = {name: "book"}
        always = case.answer_with(documents=further, sales_reports=case.facts.sales_reports)
        return always or case.answer_with(documents=further)

    def _replacing(self, case: Case, import_ids: Sequence[str]) -> Answer | None:
        everything = {case.question.subject: "replace"}
        named = [
            answer
            for answer in case.question.answers
            if any(import_id in answer.label for import_id in import_ids)
        ]
        if len(named) > 1:
            return case.answer_with(documents=everything)
        if not named:
            return None
        always = case.answer_with(documents=everything, sales_reports=case.facts.sales_reports)
        return always or named[0]

    def _is_about_other_source(self, case: Case) -> bool:
        question = case.question
        shown = " ".join([question.text, *(answer.label for answer in question.answers)])
        sources = {past.facts.source for past in self.imports if past.import_id in shown}
        return case.facts.source not in sources


def _answered_together(questions: Sequence[Question]) -> Sequence[Question]:
    """She ticks all orders that may have left at once, and answers anything else one by one."""
    if all(question.kind == "left_before_count" for question in questions):
        return questions
    return questions[:1]


def _about_all_returns(case: Case) -> Answer | None:
    return case.answer_with(returns="listed") if case.facts.lists_returns else None


def _named_in(question: Question, goods: Iterable[Goods]) -> list[Goods]:
    return [each for each in goods if repr(each.sku) in question.text]


def _naming_the_till(case: Case) -> Answer:
    """Return the answer about a second till, with her own name for it."""
    (answer,) = case.offered("source")
    return Answer(answer.label, answer.options | {"source": case.facts.source})


def _lines_about(subject: str, goods: Sequence[Goods]) -> list[Goods]:
    """Return the goods of the day in a question's subject, or all if the file has no days."""
    return [each for each in goods if each.day in subject]


def _has_true_hours(answer: Answer, facts: Facts) -> bool:
    if not facts.hours:
        return False
    opening, closing = answer.options["hours"].split("-")
    true_opening, true_closing = facts.hours.split("-")
    return opening <= true_opening and true_closing <= closing


def _true_side(case: Case, goods: Sequence[Goods]) -> Answer | None:
    """Return the answer, such as "after TIME, before TIME", that holds for all of the goods."""
    assert goods, f"she knows of no such goods: {case.question}"
    earliest = min(each.earliest for each in goods)
    latest = max(each.latest for each in goods)

    def holds(claim: str) -> bool:
        side, _, time = claim.partition(" ")
        if side == "before":
            return latest <= datetime.fromisoformat(time)
        return side == "after" and earliest >= datetime.fromisoformat(time)

    for answer in case.offered("moved"):
        (claims,) = answer.options["moved"].values()
        if all(map(holds, claims.split(", "))):
            return answer
    return None
