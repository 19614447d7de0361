"""A corrected file replaces a booked one, and the list of imports shows what became of each."""

import re

import anyio
import pytest
from support.web.asgi_shop import KEY, running_page
from support.web.tab import Tab

from distinv.errors import OutcomeUnknown
from distinv.files.booking.replacing import Replacement
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

CORRECT = "Upload a corrected file"
HEADINGS = "sku,quantity\n"
NUMBERED = "Delivery note,sku,quantity\n{},MUG,12\n"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def cluster(no_saved_layouts):
    async with MemoryCluster(1, key=KEY) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with cluster.client() as client:
        for sku in "MUG", "CUP":
            await client.put_item(sku)
        yield client


@pytest.fixture
async def tab(cluster, client):
    def open_client(credential):
        return cluster.client(None, key=credential)

    async with running_page(client, open_client=open_client) as (app, _):
        yield Tab(app)


@pytest.fixture
def import_file(client, tmp_path):
    async def run(content, kind="receive", **options):
        path = tmp_path / "Monday's note.csv"
        path.write_text(content)
        return await client.import_file(path, kind=kind, **options)

    return run


async def stock(client):
    return {level.sku: level.on_hand for level in await client.list_levels() if level.on_hand}


async def visit(tab, path="/ui/files"):
    await anyio.sleep(1)  # The clock jumps only once the page has caught up with the client.
    return await tab.open(path)


async def correct(tab, content):
    """Follow the page's only link for a corrected file, and preview one."""
    (link,) = tab.links(CORRECT)
    await visit(tab, link)
    return await tab.form("upload").submit(tab, file=content)


@pytest.mark.parametrize("kind", ["receive", "adjust"])
async def test_corrected_file_replaces_a_listed_import(tab, client, import_file, kind):
    wrong = await import_file(HEADINGS + "MUG,120\n", kind)
    assert "Monday's note.csv" in await visit(tab)
    await correct(tab, HEADINGS + "CUP,12\n")
    assert re.search(f"replaces import {wrong.import_id}, [^.]*. Monday's note.csv", tab.text)
    assert re.search(r"MUG\D+120 0\b", tab.text)
    assert re.search(r"CUP\D+0 12\b", tab.text)
    assert "The earlier import was undone." in await tab.press("Book the file")
    assert await stock(client) == {"CUP": 12}
    assert "Replaced Monday's note.csv" in await visit(tab)
    (link,) = tab.links(CORRECT)
    assert wrong.import_id not in link
    assert "has replaced this import" in await tab.open(f"/ui/import?id={wrong.import_id}")
    assert "Undo" not in tab.text


async def test_file_corrected_to_zero_undoes_the_import(tab, client, import_file):
    wrong = await import_file(HEADINGS + "MUG,120\n")
    await visit(tab, f"/ui/import?id={wrong.import_id}")
    assert "nothing to book" not in await correct(tab, HEADINGS + "MUG,0\n")
    assert "The earlier import was undone." in await tab.press("Book the file")
    assert ">Undo<" not in tab.html
    assert await stock(client) == {}


async def test_corrected_file_without_a_valid_line_cannot_be_booked(tab, import_file):
    await import_file(HEADINGS + "MUG,120\n")
    await visit(tab)
    assert "nothing to book" in await correct(tab, HEADINGS + "MUG,1O\n")
    assert 'value="book"' not in tab.html


async def test_correction_can_be_corrected_from_its_result(tab, client):
    await tab.upload(HEADINGS + "MUG,120\n", "receive")
    await tab.press("Book the file")
    first = tab.path
    for quantity in 21, 12:
        await correct(tab, f"{HEADINGS}MUG,{quantity}\n")
        await tab.press("Read again")
        await tab.press("Book the file")
        assert await stock(client) == {"MUG": quantity}
    assert (await visit(tab)).count("Replaced") == 2
    assert "has replaced this import" in await tab.open(first)
    assert not tab.links(CORRECT)


async def test_form_for_a_corrected_file_offers_the_earlier_location(tab, client, import_file):
    await client.put_location("back")
    await import_file("sku,location,quantity\nMUG,back,120\n")
    await visit(tab)
    await correct(tab, HEADINGS + "MUG,12\n")
    await tab.press("Book the file")
    assert (await client.level("MUG", location="back")).on_hand == 12


async def test_preview_of_a_corrected_file_shows_new_shortfalls(tab, client, import_file):
    await import_file(HEADINGS + "MUG,120\n")
    await client.ship({"MUG": 20})
    await visit(tab)
    assert re.search(r"New shortfalls .*? MUG main 8\b", await correct(tab, HEADINGS + "MUG,12\n"))


@pytest.mark.parametrize(("label", "mugs"), [("they replace import", 12), ("further goods", 24)])
async def test_question_about_a_corrected_number_is_answered(tab, client, import_file, label, mugs):
    await import_file(NUMBERED.format("DN-7"))
    await visit(tab)
    assert "may be a correction" in await tab.upload(NUMBERED.format("DN-8"), "receive")
    await tab.press("Update the preview", **tab.choice(label))
    assert ("This file replaces import" in tab.text) == (mugs == 12)
    assert "Booked: 1 line." in await tab.press("Book the file")
    assert await stock(client) == {"MUG": mugs}


async def test_reading_again_forgets_the_answer_to_replace(tab, import_file):
    await import_file(NUMBERED.format("DN-7"))
    await tab.upload(NUMBERED.format("DN-8"), "receive")
    await tab.press("Update the preview", **tab.choice("they replace import"))
    assert "may be a correction" in await tab.press("Forget the answers and read again")


async def test_repeated_forms_book_a_corrected_file_once(tab, client, import_file):
    await import_file(HEADINGS + "MUG,120\n")
    await visit(tab)
    await tab.open(*tab.links(CORRECT))
    form = tab.form("upload")
    await form.submit(tab, file=HEADINGS + "MUG,12\n")
    book = tab.button("Book the file")
    for _ in range(2):
        assert "Booked: 1 line." in await book()
    assert "nothing to book" in await form.submit(tab, file=HEADINGS + "MUG,12\n")
    assert "has already replaced" in await form.submit(tab, file=HEADINGS + "MUG,13\n")
    assert await stock(client) == {"MUG": 12}


async def test_replacement_is_continued_after_a_lost_response(
    tab, client, import_file, monkeypatch
):
    undo = Replacement.undo

    async def lose_response(self):
        await undo(self)
        raise OutcomeUnknown

    await import_file(HEADINGS + "MUG,120\n")
    await visit(tab)
    await correct(tab, HEADINGS + "MUG,12\n")
    with monkeypatch.context() as patch:
        patch.setattr(Replacement, "undo", lose_response)
        await tab.press("Book the file")
    assert await stock(client) == {}
    assert "Booked: 1 line." in await tab.press("Continue booking")
    assert await stock(client) == {"MUG": 12}


@pytest.mark.parametrize(
    ("rights", "links"), [(["count"], 0), (["receive"], 0), (["receive", "count"], 1)]
)
async def test_corrected_file_is_offered_only_with_both_rights(tab, import_file, rights, links):
    wrong = await import_file(HEADINGS + "MUG,120\n")
    await tab.sign_in("clerk", "read", *rights)
    for path in "/ui/files", f"/ui/import?id={wrong.import_id}":
        assert "Monday's note.csv" in await visit(tab, path)
        assert len(tab.links(CORRECT)) == links


async def test_interrupted_import_is_listed_as_partly_booked(tab, import_file):
    def interrupt(done, total):
        if done:
            raise KeyError

    content = HEADINGS + "MUG,1\n" * 4_000
    with pytest.raises(KeyError):
        await import_file(content, progress=interrupt)
    assert "Partly booked" in await visit(tab)
    await import_file(content)
    assert "Partly booked" not in await visit(tab)


@pytest.mark.parametrize("import_id", [None, "week 7"])
@pytest.mark.parametrize(("kind", "amount"), [("receive", "quantity"), ("set", "on_hand")])
async def test_ledger_shows_a_note_without_its_mark(tab, import_file, import_id, kind, amount):
    content = f"sku,{amount},note\nMUG,3,top shelf\nCUP,4,top shelf\n"
    report = await import_file(content, kind, import_id=import_id, occurred_at="now")
    for path in "/ui/history", "/ui/article?sku=MUG", f"/ui/booking?seq={report.seq}":
        assert "top shelf" in await visit(tab, path)
        assert "(document" not in tab.text


async def test_rejected_lines_complete_their_import_as_a_corrected_file(
    tab, client, import_file, tmp_path
):
    rest = tmp_path / "rest.csv"
    await import_file(NUMBERED.format(7) + "7,CUP,3O\n", on_error="skip", refused_to=rest)
    await visit(tab)
    preview = await correct(tab, rest.read_text().replace("3O", "3"))
    assert "complete their import" in preview
    assert "This file replaces" not in preview
    assert "was undone" not in await tab.press("Book the file")
    assert await stock(client) == {"MUG": 12, "CUP": 3}


async def test_undo_of_a_corrected_file_is_explained_beforehand(tab, import_file):
    warning = "Undo removes both versions"
    wrong = await import_file(HEADINGS + "MUG,120\n")
    assert warning not in await visit(tab, f"/ui/import?id={wrong.import_id}")
    await correct(tab, HEADINGS + "MUG,12\n")
    assert warning in await tab.press("Book the file")
    import_id = re.search(r"Import id: (\w+)", tab.text)[1]
    assert warning in await visit(tab, f"/ui/import?id={import_id}")
