"""Follow the live page's guide, with its sample files and the labels that it quotes."""

import re
from textwrap import dedent

import pytest
from documents import DOCS, sections
from support.web.asgi_shop import running_page
from support.web.tab import Tab

from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page.frame.language import LANGUAGES

GUIDE = DOCS / "use/page.md"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.parametrize("folder", ["use", "reference"])
@pytest.mark.parametrize("name", ["page.md", "web-shop.md"])
def test_labels_in_the_manual_exist_on_the_live_page(folder, name):
    labels = LANGUAGES["de"].texts
    text = " ".join((DOCS / folder / name).read_text("utf-8").split())
    quoted = set(re.findall(r'"(.*?)…?"', text))
    assert quoted
    assert quoted - labels.keys() == set()


@pytest.mark.anyio
@pytest.mark.slow
async def test_sample_upload_and_its_correction_book_each_row_once(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    section = sections(GUIDE)["uploading-a-file"]
    delivery, correction = re.findall(r"```text\n(.*?) *```", section, re.DOTALL)
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.put_item("PLATE")
        async with running_page(client) as (app, _):
            tab = Tab(app)
            await tab.upload(delivery, "receive")
            result = await tab.press("Book the valid lines")
            assert "Download the rejected lines" in result
            assert "Import id" in result
            await tab.upload(dedent(correction), "receive")
            await tab.press("Update the preview", **tab.choice("Book the difference"))
            await tab.press("Book the file")
        assert await client.available("MUG") == 12
        assert await client.available("PLATE") == 30
