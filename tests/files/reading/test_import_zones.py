"""The abbreviation of a time zone in a file."""

import time
from datetime import datetime

import pytest

from distinv import InventoryStore

CALIFORNIA = "PST8PDT,M3.2.0,M11.1.0"


@pytest.fixture
def zone(request):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", request.param)
        time.tzset()
        yield
    time.tzset()


@pytest.mark.skipif(not hasattr(time, "tzset"), reason="the time zone cannot be set")
@pytest.mark.parametrize(
    ("zone", "name", "offset"),
    [
        ("PST-8", "PST", "+08"),
        ("PST-8", "PDT", "-07"),
        ("CST-8", "CST", "+08"),
        ("CST-8", "PST", "-08"),
        ("IST-5:30", "IST", "+05:30"),
        ("HKT-8", "HKT", "+08"),
        ("ChST-10", "ChST", "+10"),
        ("UTC+1", "UTC", "+00"),
        (CALIFORNIA, "PST", "-08"),
        (CALIFORNIA, "PDT", "-07"),
    ],
    indirect=["zone"],
)
def test_abbreviation_of_the_local_zone_means_local_time(tmp_path, zone, name, offset):
    written = "2025-11-02 01:30"  # California has this time twice.
    file = tmp_path / "file.csv"
    file.write_text(f"sku,quantity,Arrived\nTEA,2,{written} {name}\n")
    with InventoryStore() as store:
        store.put_item("TEA")
        assert not store.import_file(file, kind="receive", times={"Arrived": "use"}).errors
        booked = [entry.occurred_at for entry in store.iter_ledger(sku="TEA") if entry.delta]
    assert booked == [datetime.fromisoformat(written + offset)]
