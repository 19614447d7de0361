"""An import whose SKUs are all unknown points to the column that holds the real ones."""

from pathlib import Path

import pytest

from distinv import AnswerNeeded, InventoryStore


def test_short_item_numbers_are_offered_but_not_row_numbers(tmp_path: Path) -> None:
    path = tmp_path / "delivery.csv"
    path.write_text("Line no,N°,Ordered,Ref,qty\n1,7,6,R-1,6\n2,4,8,R-2,8\n3,7,9,R-3,9\n", "utf-8")
    with InventoryStore() as store:
        for number in range(1, 10):
            store.put_item(str(number))
        with pytest.raises(AnswerNeeded) as raised:
            store.import_file(path, kind="receive")
        (answer,) = raised.value.questions[0].answers
        store.import_file(path, **answer.added_to({"kind": "receive"}))
        assert {each.sku: each.on_hand for each in store.iter_levels()} == {"7": 15, "4": 8}
