"""A fake WooCommerce in `fake.py`, and seeded days of trade against it in `days.py`."""

from tests.support.woocommerce.fake import KEY, SECRET, URL, FakeShop
from tests.support.woocommerce.loopback import serving

__all__ = ["KEY", "SECRET", "URL", "FakeShop", "serving"]
