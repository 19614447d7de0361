"""The inventory's errors, in the words and the language of a shop's staff."""

from attrs import frozen

from distinv import errors
from distinv._util.messages import text_of
from distinv.api.open_orders import Obstacle, ShortageError, obstacles_of
from distinv.client.live import LiveStock
from distinv.credentials import Claims
from distinv.inventory.protocol.rejections import Reason, Value, reason_of
from distinv.model import Shortage
from distinv.web.page.frame.foreign_errors import describe_error
from distinv.web.page.frame.item_names import item_or_substitute, name_of
from distinv.web.page.frame.language import Language


@frozen
class Explainer:
    _language: Language
    _stock: LiveStock
    _claims: Claims | None
    _is_scanning: bool
    """Whether the visitor is on the scan screen, which can also book a move."""

    def explain(self, error: errors.DistinvError) -> str:
        """Return the message for an error.

        A rejection is explained by its reason, because one class of errors has many subjects.
        """
        _ = self._language
        reason, values = reason_of(error)
        if reason is Reason.INVALID:
            text = self._explain_class(error)
        else:
            text = self._explain_reason(reason) or self._explain_delivery(reason, values)
        if text := text or self._explain_quantities(error, reason):
            return text
        translated = _.translate(text_of(error))
        if translated != str(error):
            return translated
        return describe_error(_, error, self._claims)

    def _explain_class(self, error: errors.DistinvError) -> str:
        """Return the text for a common error that has no reason, or "" for another one."""
        _ = self._language
        match error:
            case errors.OutcomeUnknown():
                return _(
                    "The servers did not respond. Send the form again; it will be booked only once."
                )
            case errors.Unavailable():
                return _("The servers cannot be reached. Try again in a moment.")
            case errors.IdempotencyKeyReused():
                return self._explain_reason(Reason.KEY_REUSED)
            case errors.UnknownItem():
                return self._explain_reason(Reason.NO_ITEM)
            case errors.UnknownLocation():
                return _("There is no such location.")
            case errors.UnknownCount():
                return self._explain_reason(Reason.NO_COUNT)
        return ""

    def _explain_reason(self, reason: Reason) -> str:
        """Return the page's own text for a reason, or "" if the reason's template says enough."""
        _ = self._language
        match reason:
            case Reason.KEY_OF_OTHER_CREDENTIAL:
                return _("This form was already booked under another sign-in.")
            case Reason.KEY_REUSED:
                return _("This form was already booked with other values. Check the history.")
            case Reason.DISCONTINUED:
                return _("This item is discontinued.")
            case Reason.NO_ITEM | Reason.NO_ITEM_YET:
                return _("There is no such item.")
            case Reason.NO_COUNT:
                return _("There is no such stocktake.")
            case Reason.ALREADY_REVERSED:
                return _("This booking has already been undone or returned in full.")
            case Reason.COUNT_APPLIED | Reason.COUNT_DISCARDED:
                return _("This stocktake is closed.")
            case Reason.UNIT_CHANGED_SINCE:
                return _.irreversible_unit_change()
            case Reason.KIT_IS_FIXED:
                cause = _("Not saved: this kit’s parts have moved, and orders may contain them.")
                advice = _("For new contents, create a new item.")
                return f"{cause} {advice}"
            case Reason.COUNT_UNCERTAIN:
                return _("Nothing was booked. Answer the questions in the review, or count again.")
            case Reason.HISTORY_TOO_LONG | Reason.HISTORY_MISSING | Reason.HISTORY_UNCERTAIN:
                return _("Not booked: the stock cannot be computed from the history. Count again.")
        return ""

    def _explain_quantities(self, error: errors.DistinvError, reason: Reason) -> str:
        """Return the text for an error that lists too small quantities, or "" for another one."""
        _ = self._language
        if reason in (Reason.WAITING_FULL, Reason.COUNT_OUTDATED):
            return ""  # These are about a limit and a count, and not about the available stock.
        if isinstance(error, errors.InsufficientStock | errors.CountBelowCommitted):
            return self._explain_shortages(error)
        if not isinstance(error, errors.QuantityExceeded):
            return ""
        left = "; ".join(map(self._describe_rest, error.shortages)) or 0
        match reason:
            case Reason.TOO_FEW_IN_TRANSIT:
                text = _("Not booked. Still in transit: {items}.", items=left)
                if self._is_scanning:
                    return text + " " + _("Book further goods as a move.")
                return text + " " + _("The rest has arrived, come back or been lost.")
            case Reason.NOT_OPEN:
                return _("Not booked. Still open in this order: {items}.", items=left)
            case Reason.NOT_RETURNABLE | Reason.ORDER_NOT_RETURNABLE | Reason.RETURN_WAS_RECEIVED:
                return _("Not booked. Left to return: {items}.", items=left)
        return ""

    def _explain_delivery(self, reason: Reason, values: tuple[Value, ...]) -> str:
        """Return the text for a refusal of `apply.delivery_checks`, or "" for another reason."""
        _ = self._language
        match reason, values:
            case Reason.RECORD_NEEDED, _values:
                return _("Not booked: these goods are expected. Choose their order or shipment.")
            case Reason.NOTE_IS_BOOKED, (note, *_values):
                return _("Not booked: {note} is already booked with the same goods.", note=note)
            case Reason.PROMISED_AT_DESTINATION, (location, sku):
                return _(
                    "Not booked: backorders at {location} are waiting for {name}.",
                    location=location,
                    name=name_of(self._stock, str(sku)),
                )
            case Reason.COUNTED_SINCE_ARRIVAL | Reason.COUNTED_SINCE_RETURN, _values:
                return _("Not booked: counted since. Send the form again in {count} min.", count=5)
            case Reason.ARRIVES_BEFORE_DISPATCH | Reason.COUNTED_BEFORE_DISPATCH, (name, *_values):
                cause = _("Not booked: {reference} would arrive before it left.", reference=name)
                advice = _("Correct this time, or undo the dispatch and enter it with its time.")
                return f"{cause} {advice}"
        return ""

    def _describe_rest(self, shortage: Shortage) -> str:
        item = item_or_substitute(self._stock, shortage.sku)
        quantity = self._language.number(shortage.available, item)
        return f"{name_of(self._stock, shortage.sku)}: {quantity}"

    def _explain_shortages(self, error: ShortageError) -> str:
        _ = self._language
        obstacles = obstacles_of(error)
        skus = "; ".join(self._describe(short, obstacles.get(short)) for short in error.shortages)
        if reason_of(error)[0] is Reason.NEEDED_BY_BACKORDERS:
            text = _("Not booked: backorders are waiting for {skus}.", skus=skus)
        elif len(obstacles) == len(error.shortages) and obstacles:
            text = _("Not booked: open orders prevent lowering the stock of {skus}.", skus=skus)
        else:
            text = _("Not booked: not enough stock of {skus}.", skus=skus)
        levels = (self._stock.copy.level(short.sku, short.location) for short in error.shortages)
        if any(level.shortfall > 0 for level in levels):
            hint = _("Some of them are removed or sold, but not in the books. See the item's page.")
            return f"{text} {hint}"
        return text

    def _describe(self, shortage: Shortage, obstacle: Obstacle | None) -> str:
        _, item = self._language, self._stock.copy.items.get(shortage.sku)
        name = f"{shortage.sku} · {item.name}" if item and item.name else shortage.sku
        if obstacle is not None:
            return _(
                "{name} ({target} would remain, but orders need {ordered})",
                name=name,
                target=_.number(obstacle.target, item),
                ordered=_.number(obstacle.ordered, item),
            )
        return _(
            "{name} ({requested} needed, {available} available)",
            name=name,
            requested=_.number(shortage.requested, item),
            available=_.number(shortage.available, item),
        )
