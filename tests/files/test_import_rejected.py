"""A program cannot overlook that its import has stopped at rejected rows."""

import pickle

import pytest

from distinv import ImportRejected, InventoryStore, Refused, to_json
from distinv.files.booking.jobs.batches import BatchImport
from distinv.http_errors import problem_of


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_item("MUG")
        yield store


@pytest.fixture
def typo(tmp_path):
    path = tmp_path / "typo.csv"
    path.write_text("sku,quantity\nMUG,1\nPLAET,5\n")
    return path


def test_rejected_row_raises_with_the_report(store, typo):
    with pytest.raises(ImportRejected, match=r"1 of 2 lines.*line 3: unknown item") as raised:
        store.import_file(typo, kind="receive")
    report = raised.value.report
    assert (report.outcome, store.level("MUG").on_hand) == ("rejected", 0)
    assert type(report.errors[0].message) is str
    assert pickle.loads(pickle.dumps(raised.value)).report == report
    body, status, _ = problem_of(raised.value)
    assert (status, body["code"], body["report"]) == (422, "import_rejected", to_json(report))


@pytest.mark.parametrize(("option", "mugs"), [({"dry_run": True}, 0), ({"on_error": "skip"}, 1)])
def test_preview_and_skipping_return_the_rejected_rows(store, typo, option, mugs):
    (error,) = store.import_file(typo, kind="receive", **option).errors
    assert (error.line, store.level("MUG").on_hand) == (3, mugs)


def test_partial_import_raises_an_error_that_does_not_deny_its_effect(store, tmp_path, monkeypatch):
    store.put_item("CUP")
    store.receive({"CUP": 1})
    path = tmp_path / "moves.csv"
    rows = [f"MUG,1,{number}" for number in range(600)]
    path.write_text("\n".join(["sku,quantity,reference", *rows, "CUP,-1,last"]))
    send = BatchImport.send

    async def send_after_a_sale(*arguments, **options):
        store.ship({"CUP": 1})
        await send(*arguments, **options)

    monkeypatch.setattr(BatchImport, "send", send_after_a_sale)
    with pytest.raises(ImportRejected) as raised:
        store.import_file(path, kind="adjust")
    assert not isinstance(raised.value, Refused)
    assert raised.value.report.outcome == "partial"
    assert store.level("MUG").on_hand == raised.value.report.applied
