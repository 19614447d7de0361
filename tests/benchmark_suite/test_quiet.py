"""The suite waits for a quiet machine, or marks its results."""

from types import SimpleNamespace

import pytest

from benchmarks.__main__ import measure, read_options, show
from benchmarks.harness import quiet, report, turns
from benchmarks.parts import PARTS


@pytest.fixture
def run(monkeypatch, run_in_virtual_time):
    """Return a function that runs a part with two turns, which must take exactly these samples."""

    async def take_turn(*_):
        pass

    async def two_turns(options):
        system = SimpleNamespace(name="distinv", missing=lambda: "")
        return await turns.in_turns([system], options, 1, take_turn)

    def run(busy_percents, wait_s):
        readings = []
        for percent in busy_percents:
            readings += [quiet.Ticks(idle=0, total=0), quiet.Ticks(idle=100 - percent, total=100)]
        monkeypatch.setattr(quiet, "read_ticks", lambda: readings.pop(0))
        options = read_options(["part", "--rounds", "2", "--wait", str(wait_s)])
        results = run_in_virtual_time(measure, options)
        assert readings == []
        return results

    monkeypatch.setitem(PARTS, "part", SimpleNamespace(measure=two_turns, show=lambda _: None))
    monkeypatch.setitem(report.TITLES, "part", "A part")
    return run


@pytest.mark.slow
def test_part_and_each_turn_wait_until_the_machine_is_quiet(run):
    found = run([90, 50, 2, 3, 80, 4], wait_s=60)["runs"]["part"]
    assert found["busy_shares"] == [0.02, 0.03, 0.04]
    assert quiet.warning(found) == ""


@pytest.mark.slow
def test_waits_share_one_limit_and_a_busy_machine_marks_the_result(run, capsys):
    results = run([90, 0, 90, 80, 70], wait_s=2 * quiet.SAMPLE_S)
    mark = "Unreliable: the machine was busy at 2 of 3 checks, with up to 80% of its cores in use."
    assert f"**{mark}**" in report.markdown(results, [])
    show(results)
    assert mark in capsys.readouterr().out


def test_wait_of_zero_takes_no_sample_and_says_so(run):
    assert "**The machine's load was not checked.**" in report.markdown(run([], wait_s=0), [])
