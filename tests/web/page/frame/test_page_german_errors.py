"""Errors of the servers, the client and the operating system reach the German page in German."""

import errno
import re

import pytest
from support.web.asgi_shop import KEY, MUG
from support.web.markup import cells
from support.web.tab import Tab

from distinv import InsufficientStock, InvalidRequest, VersionMismatch
from distinv._util.messages import text_of
from distinv.backups.status import BackupStatus
from distinv.credentials import make_claims, write_credential
from distinv.testing import jumping_clock
from distinv.web.page.frame.foreign_errors import describe_error
from distinv.web.page.frame.language import LANGUAGES
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("no_saved_layouts")]

GERMAN = LANGUAGES["de"]
ENGLISH_WORD = re.compile(r"\b(the|is|not|must|and|or|of|with|at|have|may|has)\b", re.IGNORECASE)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def tab(shop):
    await shop.client.put_location("york")
    await shop.stock.wait((await shop.client.receive({"MUG": 50}, location="york")).seq)
    return Tab(shop.app, accept_language="de")


def problem_in(tab):
    return re.search('id="problem" class="notice bad">(.*?)</p>', tab.html)[1]


@pytest.mark.parametrize(
    ("rights", "locations", "expected"),
    [
        ("warehouse", ["york"], "Er darf nur in york buchen."),
        ("till", [], "Seine Rechte sind: read, sell."),
    ],
)
async def test_refusal_of_a_server_is_german(tab, rights, locations, expected):
    credential = make_credential(KEY, make_claims("ann", rights, locations=locations))
    await tab.post("/ui/sign-in", credential=write_credential(credential))
    await tab.post(MUG, action="receive", quantity=1, location="main", key="1")
    assert tab.status == 403
    assert expected in problem_in(tab)
    assert not ENGLISH_WORD.search(problem_in(tab))


async def test_error_that_the_page_has_translated_stays_as_it_is(tab):
    await tab.open("/ui/order?id=7")
    assert problem_in(tab) == GERMAN("There is no such order.")


async def test_refusals_of_the_web_server_are_german(tab):
    await tab.post("/ui/sign-in", credential="x" * 20_000)
    assert "Die Anfrage ist größer" in problem_in(tab)
    await tab.open(MUG, "POST", sec_fetch_site="cross-site")
    assert "Anfragen von anderen Websites" in problem_in(tab)


@pytest.mark.parametrize(
    ("error", "start"),
    [(VersionMismatch("old"), "Dafür brauchen"), (InvalidRequest("odd"), "Die Anfrage wurde")],
)
async def test_rare_error_gets_a_german_summary(error, start):
    text = describe_error(GERMAN, error, None)
    assert text.startswith(start)
    assert text.endswith(str(error))
    assert describe_error(LANGUAGES["en"], error, None) == str(error)


async def test_shortage_with_stock_elsewhere_is_translated(shop, tab):
    with pytest.raises(InsufficientStock, match="Other locations have stock: 50") as caught:
        await shop.client.purchase({"MUG": 9})
    text = text_of(caught.value)
    assert LANGUAGES["en"].translate(text) == str(caught.value)
    assert GERMAN.translate(text).endswith(
        "5 verfügbar. An anderen Lagerorten ist Bestand vorhanden."
    )


@pytest.mark.slow
async def test_rejected_lines_are_german_in_the_download_too(tab):
    await tab.upload("sku,quantity\nMUG,1\nFLOUR,3O\n", "receive", path="/ui/files?location=main")
    _headings, (_line, shown) = cells(tab.html, "rejected")
    assert not ENGLISH_WORD.search(shown)
    (link,) = tab.links("Abgelehnte Zeilen")
    await tab.open(link)
    assert "3O" in tab.html
    assert not ENGLISH_WORD.search(tab.html)


@pytest.mark.parametrize(
    ("number", "reason"),
    [(errno.ENOSPC, "Der Datenträger ist zu voll"), (None, "im Protokoll des Servers")],
)
async def test_reason_of_a_failed_backup_is_german(shop, tab, number, reason):
    status = BackupStatus(folder="/mnt", problem="the disk is too full", errno=number)
    shop.app.state.read_backup_status = lambda: status
    assert reason in await tab.open("/")
    assert status.problem not in tab.text
