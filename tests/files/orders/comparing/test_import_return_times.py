"""The time at which an import books the units under `returned_quantity`."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.text_imports import write_lines

from distinv import AnswerNeeded

pytestmark = pytest.mark.slow


def load(shop, folder, line, heading="occurred_at", **options):
    path = write_lines(folder, f"reference,sku,quantity,returned_quantity,{heading}", line)
    times = None if heading == "occurred_at" else {heading: "use"}
    report = shop.import_file(path, kind="orders", times=times, **options)
    assert report.errors == ()
    return report


@pytest.mark.parametrize("heading", ["occurred_at", "Sold at"])
@pytest.mark.parametrize(("quantity", "is_booked"), [(3, True), (3, False), ("", True)])
def test_later_return_does_not_get_the_time_of_its_sale(tmp_path, heading, quantity, is_booked):
    with DatedShop() as shop:
        if is_booked:
            load(shop.at(9), tmp_path, f"1,MUG,3,0,{hour(8)}", heading)
        shop.at(10).count_mugs(17)
        line = f"1,MUG,{quantity},2,{hour(8)}"
        with pytest.raises(AnswerNeeded) as asked:
            load(shop.at(12), tmp_path, line, heading)
        after_count = asked.value.questions[0].answers[1]
        for applied in (1, 0):
            report = load(shop, tmp_path, line, heading, **after_count.options)
            assert (report.applied, shop.mugs) == (applied, 19)


@pytest.mark.parametrize("quantities", [",2", "-2,"])
def test_return_in_its_own_line_keeps_its_time(tmp_path, quantities):
    with DatedShop() as shop:
        load(shop.at(8), tmp_path, f"1,MUG,3,0,{hour(8)}")
        shop.at(10).count_mugs(19)
        report = load(shop.at(12), tmp_path, f"1,MUG,{quantities},{hour(9)}")
        assert (report.applied, report.doubts, shop.mugs) == (1, (), 19)
