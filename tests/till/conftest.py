from __future__ import annotations

from contextlib import closing

import pytest
from support.till_shop import Shop


@pytest.fixture
def shop(tmp_path):
    with closing(Shop(tmp_path)) as shop:
        yield shop
