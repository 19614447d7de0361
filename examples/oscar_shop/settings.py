"""Settings for a local trial. The database driver reads PGHOST, PGPORT, PGUSER and PGPASSWORD."""

import os
from datetime import UTC, datetime

import oscar
from oscar.defaults import *  # noqa: F403

# Set this to the time from which your shop has booked all its shipments with `Checkout`.
CHECKOUT_SINCE = datetime(2025, 1, 1, tzinfo=UTC)
CHECKOUT_STATES = {"Shipped": "shipped", "Cancelled": "cancelled"}

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": os.environ.get("PGDATABASE", "oscar"),
        "ATOMIC_REQUESTS": True,
    }
}

FORKS = {
    "oscar.apps.checkout.apps.CheckoutConfig": "oscar_shop.checkout.apps.CheckoutConfig",
    "oscar.apps.partner.apps.PartnerConfig": "oscar_shop.partner.apps.PartnerConfig",
}
INSTALLED_APPS = [FORKS.get(app, app) for app in oscar.INSTALLED_APPS] + ["sorl.thumbnail"]
MIGRATION_MODULES = {"partner": "oscar.apps.partner.migrations"}
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "oscar.apps.basket.middleware.BasketMiddleware",
]
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
                "oscar.apps.search.context_processors.search_form",
                "oscar.apps.checkout.context_processors.checkout",
                "oscar.core.context_processors.metadata",
            ]
        },
    }
]
AUTHENTICATION_BACKENDS = ["oscar.apps.customer.auth_backends.EmailBackend"]
DEBUG = True
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
EMAIL_BACKEND = "django.core.mail.backends.dummy.EmailBackend"
HAYSTACK_CONNECTIONS = {"default": {"ENGINE": "haystack.backends.simple_backend.SimpleEngine"}}
MEDIA_ROOT = os.path.abspath("media")
MEDIA_URL = "/media/"
ROOT_URLCONF = "oscar_shop.urls"
SECRET_KEY = "for a local trial only"
SITE_ID = 1
STATIC_URL = "/static/"
USE_TZ = True

OSCAR_INITIAL_ORDER_STATUS = "Placed"
OSCAR_ORDER_STATUS_PIPELINE = {"Placed": ("Shipped", "Cancelled"), "Shipped": (), "Cancelled": ()}
