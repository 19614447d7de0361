from contextlib import closing

import pytest
from support.till_shop import TillShop


@pytest.fixture
def shop(tmp_path):
    with closing(TillShop(tmp_path)) as shop:
        yield shop
