from oscar.apps.checkout import views
from oscar.apps.payment.exceptions import UnableToTakePayment

from oscar_shop.stock import ReservationMixin


def charge(card):
    """Pretend to take a payment."""
    if card == "declined":
        raise UnableToTakePayment("The card was declined.")


class PaymentDetailsView(ReservationMixin, views.PaymentDetailsView):
    def handle_payment(self, order_number, total, **kwargs):
        charge(self.request.POST.get("card"))
