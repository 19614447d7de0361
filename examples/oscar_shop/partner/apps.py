from oscar.apps.partner import apps


class PartnerConfig(apps.PartnerConfig):
    name = "oscar_shop.partner"
