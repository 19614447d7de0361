"""The manual's way from the README's shop to a phone, at an address that is not loopback."""

import pytest
from isolated import run_isolated
from support.web.browser_shop import CHROMIUM

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.mark.skipif(CHROMIUM is None, reason="Chromium is not installed")
def test_phone_signs_in_by_qr_code_books_and_is_revoked(tmp_path):
    run_isolated("phone_owner.py", tmp_path, "phone")


def test_device_without_a_credential_learns_and_changes_nothing(tmp_path):
    run_isolated("phone_owner.py", tmp_path, "stranger")
