from oscar.apps.partner import strategy

from oscar_shop.stock import AvailabilityMixin


class Strategy(AvailabilityMixin, strategy.Default):
    pass


class Selector:
    def strategy(self, request=None, user=None, **kwargs):
        return Strategy(request)
