"""The inventory's errors, in the words and the language of a shop's staff."""

from attrs import frozen

from distinv import errors
from distinv._util.messages import text_of
from distinv.api.open_orders import Obstacle, ShortageError, obstacles_of
from distinv.client.live import LiveStock
from distinv.credentials import Claims
from distinv.inventory.protocol.rejections import Reason, Value, is_of_other_credential, reason_of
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
        """Return the message for an error, translated if the error is a common one."""
        _ = self._language
        match error:
            case errors.InsufficientStock() | errors.CountBelowCommitted():
                return self._explain_shortages(error)
            case errors.OutcomeUnknown():
                return _(
                    "The servers did not respond. Send the form again; it will be booked only once."
                )
            case errors.Unavailable():
                return _("The servers cannot be reached. Try again in a moment.")
            case errors.IdempotencyKeyReused() if is_of_other_credential(error):
                return _("This form was already booked under another sign-in.")
            case errors.IdempotencyKeyReused():
                return _("This form was already booked with other values. Check the history.")
            case errors.ItemDiscontinued():
                return _("This item is discontinued.")
            case errors.UnknownItem():
                return _("There is no such item.")
            case errors.UnknownLocation(reason=None):
                return _("There is no such location.")
            case errors.UnknownCount():
                return _("There is no such stocktake.")
            case errors.QuantityExceeded():
                left = [self._describe_rest(shortage) for shortage in error.shortages]
                if reason_of(error)[0] is Reason.TOO_FEW_IN_TRANSIT:
                    text = _("Not booked. Still in transit: {items}.", items="; ".join(left))
                    if self._is_scanning:
                        return text + " " + _("Book further goods as a move.")
                    return text + " " + _("The rest has arrived, come back or been lost.")
                return _("Not booked. Left to return: {items}.", items="; ".join(left) or 0)
            case errors.AlreadyExists() if reason_of(error)[0] is Reason.ALREADY_REVERSED:
                return _("This booking has already been undone or returned in full.")
            case errors.AlreadyExists():
                return _("This stocktake is closed.")
            case errors.StaleVersion() if reason_of(error)[0] is Reason.UNIT_CHANGED_SINCE:
                return _.irreversible_unit_change()
            case errors.Rejected(reason="kit_is_fixed"):
                cause = _("Not saved: this kit’s parts have moved, and orders may contain them.")
                advice = _("For new contents, create a new item.")
                return f"{cause} {advice}"
            case errors.Rejected(reason="count_uncertain"):
                return _("Nothing was booked. Answer the questions in the review, or count again.")
            case errors.Rejected(reason=str(reason)) if reason.startswith("history_"):
                return _("Not booked: the stock cannot be computed from the history. Count again.")
        if text := self._explain_delivery(*reason_of(error)):
            return text
        translated = _.translate(text_of(error))
        if translated != str(error):
            return translated
        return describe_error(_, error, self._claims)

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
