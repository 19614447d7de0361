"""An overwrite absorbs the corrections of the mistakes that were entered before it."""

import pytest
from support.dated_shop import DatedShop
from support.inventory.history_kit import History, count, overwrite, receive, reverse, sell
from support.overwrites import send_overwrite

from distinv import InsufficientStock, calls
from distinv.inventory.ledger import overwrite_scan
from distinv.inventory.ledger.ledger_table import LedgerTable
from distinv.inventory.protocol.rejections import Reason
from distinv.sync import Till

pytestmark = pytest.mark.usefixtures("paid_at_till")


@pytest.fixture(params=["by the chain", "by the scan"])
def history(request, monkeypatch):
    if request.param == "by the scan":
        monkeypatch.setattr(overwrite_scan, "_CHAIN_STEPS", 0)
    return History(protocol=10)


@pytest.fixture
def shop():
    with DatedShop() as opened:
        yield opened


def import_text(shop, tmp_path, kind, text, **options):
    path = tmp_path / f"{kind}.csv"
    path.write_text(text)
    return shop.import_file(path, kind=kind, **options)


@pytest.mark.parametrize(
    ("mistake", "options", "expected"),
    [
        (receive(5), {}, 20),
        (receive(5), {"units": 2}, 20),
        (receive(5), {"reason": "returned"}, 15),
        (sell(5), {"reason": "correction"}, 20),
        (sell(5), {"units": 2, "reason": "correction"}, 20),
        (sell(5), {"units": 2}, 22),
        (sell(5), {"reason": "too small"}, 25),
        (overwrite(3), {}, 20),
        (count(3), {"units": 2}, 20),
    ],
)
def test_overwrite_absorbs_a_correction_but_not_a_return(history, mistake, options, expected):
    seq = history.run(mistake)
    history.run(overwrite(20))
    reversal = history.run(reverse(seq, **options))
    assert history.mugs() == expected
    history.run(reverse(reversal))
    assert history.mugs() == 20
    assert history.machine.problems() == []


def test_plain_reverse_of_an_overwritten_sale_needs_a_reason(history):
    sale = history.run(sell(2))
    history.run(overwrite(8))
    assert history.rejection(reverse(sale)) == Reason.REASON_NEEDED
    history.run(reverse(sale, reason="returned"))
    assert history.mugs() == 10


def test_plain_reverse_of_a_sale_needs_no_reason_without_a_later_overwrite_in_force(history):
    history.run(overwrite(12))
    sale = history.run(sell(2))
    history.run(reverse(history.run(overwrite(3))))
    history.run(overwrite(1, location="back"))
    history.run(reverse(sale))
    assert history.mugs() == 12


def test_correction_changes_an_overwritten_level_under_protocol_9():
    history = History(protocol=9)
    mistake = history.run(receive(5))
    history.run(overwrite(20))
    correction = history.run(reverse(mistake))
    assert history.mugs() == 15
    history.configure(10)
    history.run(reverse(correction))
    assert history.mugs() == 20


def test_overwrite_absorbs_only_at_its_level_and_by_the_order_of_entry(history):
    before = history.moment()
    first = history.run(receive(5), receive(5, location="back"))
    history.run(overwrite(20), overwrite(1, "CUP", location="back"))
    second = history.run(receive(3, before))
    history.run(reverse(second))
    history.run(reverse(first))
    assert (history.mugs(), history.mugs("back")) == (20, 0)


def test_overwrite_absorbs_several_corrections_in_one_command(history):
    first = history.run(receive(5))
    second = history.run(receive(2))
    history.run(overwrite(20))
    history.run(reverse(second), reverse(first))
    assert history.mugs() == 20


def test_overwrite_absorbs_a_correction_in_its_own_command(history):
    mistake = history.run(receive(5))
    history.run(overwrite(20), reverse(mistake))
    assert history.mugs() == 20


@pytest.mark.parametrize("parts", [[None], [2, 3]])
def test_reversed_overwrite_absorbs_nothing(history, parts):
    mistake = history.run(receive(5))
    stock_list = history.run(overwrite(20))
    before_count = history.moment()
    counted = history.run(count(20))
    history.run(receive(1, before_count))
    history.run(reverse(counted))
    for units in parts:
        history.run(reverse(stock_list, units))
    history.run(reverse(mistake))
    assert history.mugs() == 11


@pytest.mark.parametrize(("is_reversed", "expected"), [(False, 15), (True, 10)])
def test_overwrite_that_confirms_the_stock_absorbs_until_reversed(history, is_reversed, expected):
    mistake = history.run(receive(5))
    stock_list = history.run(overwrite(15), overwrite(3, "CUP"))
    if is_reversed:
        history.run(reverse(stock_list))
    history.run(reverse(mistake))
    assert history.mugs() == expected


def test_reversing_the_last_overwrite_lets_the_correction_take_effect(history):
    mistake = history.run(receive(5))
    first = history.run(overwrite(20))
    second = history.run(overwrite(30))
    history.run(reverse(mistake))
    history.run(reverse(second))
    assert history.mugs() == 20
    withdrawal = history.run(reverse(first))
    assert history.mugs() == 10
    history.run(reverse(withdrawal))
    assert history.mugs() == 20


def test_overwrite_is_not_reversed_if_it_has_absorbed_the_reversal_of_another(history):
    first = history.run(overwrite(20))
    second = history.run(overwrite(30))
    history.run(reverse(first))
    assert history.rejection(reverse(second)) == Reason.HISTORY_UNCERTAIN
    assert history.mugs() == 30


def test_count_is_not_reversed_if_an_overwrite_would_have_to_absorb_its_corrections(history):
    mistake = history.run(receive(5))
    stock_list = history.run(overwrite(20))
    counted = history.run(count(19))
    correction = history.run(reverse(mistake))
    assert history.rejection(reverse(counted)) == Reason.HISTORY_UNCERTAIN
    assert history.rejection(reverse(stock_list)) == Reason.HISTORY_UNCERTAIN
    history.run(reverse(correction))
    history.run(reverse(counted))
    assert history.mugs() == 20


def test_reversing_a_superseded_count_leaves_absorbed_corrections_alone(history):
    early = history.moment()
    mistake = history.run(receive(5))
    history.run(overwrite(20))
    history.run(count(19))
    superseded = history.run(count(7, early))
    history.run(reverse(mistake))
    history.run(reverse(superseded))
    assert history.mugs() == 19


def test_reversing_a_count_leaves_the_corrections_that_preceded_it(history):
    mistake = history.run(receive(5))
    history.run(overwrite(20))
    history.run(reverse(mistake))
    counted = history.run(count(19))
    history.run(sell(1))
    history.run(reverse(counted))
    assert history.mugs() == 19


def test_undo_of_a_command_on_both_sides_of_an_overwrite_is_rejected(history):
    mistake = history.run(receive(5))
    history.run(overwrite(20))
    mixed = history.run(reverse(mistake), receive(2))
    assert history.rejection(reverse(mixed)) == Reason.HISTORY_UNCERTAIN


def test_absorbed_correction_leaves_the_variance_of_an_open_line(history):
    mistake = history.run(receive(5))
    history.run(overwrite(20))
    stocktake = history.stocktake(19)
    history.run(reverse(mistake))
    assert history.variance(stocktake) == -1


def test_run_of_corrections_does_not_read_the_earlier_ones_again(history, monkeypatch):
    sales = [history.run(receive(1)) for _ in range(50)]
    read_seqs = []
    record = LedgerTable.record

    def counting_record(self, seq, cache=None):
        read_seqs.append(seq)
        return record(self, seq, cache)

    monkeypatch.setattr(LedgerTable, "record", counting_record)
    for seq in reversed(sales):
        history.run(reverse(seq))
    assert history.mugs() == 10
    assert len(read_seqs) < 16 * len(sales)


@pytest.mark.parametrize(("line", "expected"), [("3,cancelled", 12), ("1,paid", 11)])
def test_imported_order_change_restocks_after_a_stock_list(shop, tmp_path, line, expected):
    header = "reference,sku,quantity,status\n"
    import_text(shop.at(9), tmp_path, "orders", f"{header}17,MUG,3,paid\n")
    send_overwrite(shop.at(10), "MUG", 9)
    import_text(
        shop.at(11), tmp_path, "orders", f"{header}17,MUG,{line}\n", changed_orders="update"
    )
    assert shop.mugs == expected


def test_undo_of_a_stock_list_lets_an_absorbed_correction_take_effect(shop, tmp_path):
    mistake = shop.at(9).receive({"MUG": 5})
    report = import_text(shop.at(10), tmp_path, "set", "sku,on_hand\nMUG,9\n", occurred_at="now")
    shop.at(11).reverse(mistake)
    assert shop.mugs == 9
    shop.at(12).undo_import(report.import_id)
    assert shop.mugs == 20


@pytest.mark.slow
def test_void_till_receipt_leaves_the_figure_of_a_stock_list(shop, tmp_path):
    with Till(shop, "front", journal=tmp_path / "till.db") as till:
        till.sell("1", {"MUG": 3})
        assert till.sync()
        shop.execute([overwrite(9)])
        till.void("1")
        assert till.sync()
    assert shop.mugs == 9


def test_refused_correction_names_the_way_out(shop):
    shop.put_item("JUG")
    seq = shop.receive({"JUG": 120}).seq
    shop.execute([calls.ship({"JUG": 1})])
    with pytest.raises(InsufficientStock) as refused:
        shop.reverse(seq)
    assert "happened=True, or --happened" in refused.value.__notes__[0]
    assert shop.reverse(seq, happened=True).levels[0].shortfall == 1
