"""Tests of the benchmark that counts function calls per sale."""

import pytest

from benchmarks.throughput import calls

pytestmark = pytest.mark.slow


def test_call_count_per_sale_is_deterministic(monkeypatch):
    monkeypatch.setattr(calls, "SALES", 64)
    first, second = calls.count(1), calls.count(1)
    own = calls.own_calls(first)
    assert own == calls.own_calls(second)
    names = {function for _, _, function in own}
    assert {"ship", "submit", "_ship"} <= names, (
        "the count must cover the client, the leader and the store"
    )
    assert not any("testing" in file for file, _, _ in own)
    assert calls.c_calls(first) > 0
