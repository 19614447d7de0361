"""Django settings. README.md lists the environment variables."""

import os
from datetime import UTC, datetime
from pathlib import Path

DATA_DIR = Path(os.environ.get("SHOP_DATA", "."))
PAYMENTS_FILE = DATA_DIR / "payments.sqlite3"

DISTINV_CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")
DISTINV_SERVERS = os.environ.get("SHOP_SERVERS", "").split() or None
# Set this to the time from which your shop has booked all its shipments with `Checkout`.
CHECKOUT_SINCE = datetime(2025, 1, 1, tzinfo=UTC)

# Without a limit, one stuck request would stop the reconciler at its order.
LOCK_TIMEOUT = "25s"

if name := os.environ.get("SHOP_POSTGRESQL"):
    # The driver reads PGHOST, PGPORT, PGUSER and PGPASSWORD.
    database = {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": name,
        "CONN_MAX_AGE": 60,
        "DISABLE_SERVER_SIDE_CURSORS": True,  # For PgBouncer in transaction mode.
    }
else:
    # SQLite has one lock for all orders, so checkouts wait for each other.
    database = {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": DATA_DIR / "shop.sqlite3",
        # In another mode, a request that has already read something fails instead of waiting.
        "OPTIONS": {"timeout": 25, "transaction_mode": "IMMEDIATE"},
    }
DATABASES = {"default": {**database, "ATOMIC_REQUESTS": True}}

ALLOWED_HOSTS = ["localhost", "127.0.0.1"]
INSTALLED_APPS = ["django_shop"]
MIDDLEWARE = ["django_shop.views.ErrorResponses"]
ROOT_URLCONF = "django_shop.views"
USE_TZ = True
