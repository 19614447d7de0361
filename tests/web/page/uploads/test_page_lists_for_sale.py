"""The page asks once whether a list of available units lacks the orders that wait."""

import pytest
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("current_files")]

QUESTION = "Does the list show the shelf, or what is for sale?"


@pytest.fixture(autouse=True)
def empty_config_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.parametrize(("label", "waiting_added"), [("those units", 3), ("on the shelf", 0)])
async def test_page_asks_once_about_available_units(label, waiting_added):
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("CUP")
        async with running_page(client) as (app, _):
            tab = Tab(app)
            await tab.upload(b"reference,sku,quantity,status\n1,CUP,3,unshipped\n", "orders")
            await tab.press("Book the file")

            await tab.upload(b"SKU,Available\nCUP,7\n")
            await tab.press("Update the preview", **tab.choice("Available"))
            assert QUESTION in tab.text
            await tab.press("Update the preview", **tab.choice(label))
            await tab.press("Book the file")
            assert (await client.level("CUP")).on_hand == 7 + waiting_added

            await tab.upload(b"SKU,Available\nCUP,6\n")
            assert QUESTION not in tab.text
            await tab.press("Book the file")
            assert (await client.level("CUP")).on_hand == 6 + waiting_added
