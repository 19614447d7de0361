"""`Freshness` compares the clock, a file's time and the log's time in the same unit."""

import os
from types import SimpleNamespace

import pytest

from distinv.config import SECOND
from distinv.runtime.data_dir.up_to_date_file import UP_TO_DATE_FILE
from distinv.runtime.maintenance import doubts
from distinv.runtime.maintenance.stores import BackupInfo

NOW_S = 1_700_000_000


@pytest.mark.parametrize(
    ("file_age_s", "entry_age_s", "is_old"),
    [
        pytest.param(1, 3_600, False, id="recently up to date"),
        pytest.param(3_600, 1, False, id="recent entry"),
        pytest.param(3_600, 3_600, True, id="nothing recent"),
        pytest.param(3_600, -60, True, id="cluster time ahead of the clock"),
    ],
)
def test_freshness_notes_only_an_old_backup(tmp_path, monkeypatch, file_age_s, entry_age_s, is_old):
    monkeypatch.setattr(doubts, "time", SimpleNamespace(time_ns=lambda: NOW_S * 10**9))
    file = tmp_path / UP_TO_DATE_FILE
    file.touch()
    os.utime(file, (NOW_S, NOW_S - file_age_s))
    time_us = (NOW_S - entry_age_s) * SECOND
    info = BackupInfo("shop", seq=1, time_us=time_us, position=None, digest="", path=tmp_path)

    note = doubts.Freshness.of(tmp_path).warn_if_old(info).note

    assert ("may lack the commands" in note) == is_old
