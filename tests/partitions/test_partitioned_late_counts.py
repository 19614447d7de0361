"""A late count and a reversal find the imported rows of their partition."""

from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
from partitioned_shop import A, B, in_real_time, stocked

from distinv import AnswerNeeded, InvalidRequest

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@in_real_time
async def test_set_on_hand_asks_about_an_undated_delivery(tmp_path: Path) -> None:
    async with stocked() as (shop, _):
        note = tmp_path / "note.csv"
        note.write_text(f"sku,quantity\n{A},5\n{B},5\n")
        await shop.import_file(note, kind="receive")
        counted_at = datetime.now(UTC) - timedelta(hours=3)
        for sku in A, B:
            (delivery,) = await shop.ledger(sku=sku, newest_first=True, limit=1)
            before = await shop.available(sku)
            send = partial(shop.set_on_hand, sku, 5, force=True, occurred_at=counted_at)
            with pytest.raises(AnswerNeeded) as asked:
                await send(idempotency_key=sku)
            await send(idempotency_key=sku, **asked.value.questions[0].answers[0].options)
            assert (await send(idempotency_key=sku)).replayed
            assert await shop.available(sku) == before
            with pytest.raises(InvalidRequest, match="undo_import"):
                await shop.partition(sku).reverse(delivery.seq)


@in_real_time
async def test_reversal_by_seq_is_refused_with_advice_about_reversals() -> None:
    async with stocked() as (shop, _):
        (delivery,) = await shop.ledger(sku=A, newest_first=True, limit=1)
        with pytest.raises(InvalidRequest, match=r"call \.partition\(sku\)\.reverse\(seq\)"):
            await shop.reverse(delivery.seq)
