"""Tests of history marks, and of session ids that differ between histories."""

from distinv.wire.batch import opened_at, session_id, unique_session_id
from distinv.wire.mark import Mark, decode_mark_untrusted


def test_encoded_marks_round_trip_and_sort_by_log_index():
    earlier, later = Mark(255, b"\xff" * 8, 9, 1, 7), Mark(256, bytes(8), 9, 1, 7)
    assert earlier.encode() < later.encode()
    assert decode_mark_untrusted(later.encode()) == later


def test_malformed_marks_are_rejected():
    beyond_sqlite = Mark(1, bytes(8), 1 << 63, 0, 0).encode()
    for data in b"", beyond_sqlite[1:], beyond_sqlite:
        assert decode_mark_untrusted(data) is None


def test_session_ids_are_unique_and_contain_the_log_index():
    ids = {unique_session_id(7, entry, at) for entry in (b"abcd", b"wxyz") for at in range(512)}
    assert len(ids) == 1_024
    assert {opened_at(each) for each in (*ids, session_id(7, 511))} == {7}
    assert max(ids) < 1 << 63
