"""Tests of history marks, and of session ids that differ between histories."""

from distinv.wire.batch import opened_at, session_id, unique_session_id
from distinv.wire.mark import Mark, decode_mark_untrusted


def test_marks_are_decoded_and_ordered_by_their_index():
    earlier, later = Mark(255, b"\xff" * 8, 9, 1, 7), Mark(256, bytes(8), 9, 1, 7)
    assert earlier.encode() < later.encode()
    assert decode_mark_untrusted(later.encode()) == later


def test_malformed_marks_are_rejected():
    beyond_sqlite = Mark(1, bytes(8), 1 << 63, 0, 0).encode()
    for data in b"", beyond_sqlite[1:], beyond_sqlite:
        assert decode_mark_untrusted(data) is None


def test_session_ids_differ_by_hash_and_offset_and_keep_their_index():
    ids = {unique_session_id(7, entry, at) for entry in (b"abcd", b"wxyz") for at in range(512)}
    assert len(ids) == 1_024
    assert {opened_at(each) for each in (*ids, session_id(7, 511))} == {7}
    assert max(ids) < 1 << 63
