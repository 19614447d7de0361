"""Pictures of simulated runs: they change nothing of a run, and tell what happened in it."""

from __future__ import annotations

import re
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from small_plans import MS, calm_plan

from distinv.cli.main import main
from distinv.errors import ConfigError
from distinv.testing.simulator.faults import Crash, Cut, Fault, Pause
from distinv.testing.simulator.pictures import diagram
from distinv.testing.simulator.pictures.diagram import Picture, Window, draw
from distinv.testing.simulator.pictures.recording import Recording
from distinv.testing.simulator.plan import Plan
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import simulate

SVG = "{http://www.w3.org/2000/svg}"


def plan_with(*faults: Fault, **changes: object) -> Plan:
    return calm_plan(*faults, duration_us=1_500 * MS, **changes)


def record(plan: Plan) -> Recording:
    recording = Recording()
    assert simulate(8, plan=plan, recording=recording).failure == ""
    return recording


def picture_of(recording: Recording, window: Window | None = None) -> Picture:
    return draw(recording, "a run", window, failed=False)


def text_of(picture: Picture, tag: str) -> list[str]:
    return [element.text or "" for element in ET.fromstring(picture.svg).iter(SVG + tag)]


@pytest.fixture(scope="module")
def crash() -> Recording:
    return record(plan_with(Crash(700 * MS, "leader", 300 * MS)))


@pytest.mark.parametrize("seed", [5, 9])
def test_a_recorded_run_is_the_same_run(seed: int) -> None:
    assert simulate(seed, recording=Recording()) == simulate(seed)


def test_a_recorded_story_is_the_same_story() -> None:
    schedule = SCHEDULES["promise-and-restart"]
    told = simulate(7, schedule=schedule, recording=Recording())
    assert told == simulate(7, schedule=schedule)


def test_it_tells_how_a_leader_is_lost_and_found(crash: Recording) -> None:
    (story,) = text_of(picture_of(crash), "desc")
    lost = re.search(r"(server-\d) crashes\.", story)
    assert lost is not None
    after = story[lost.end() :]
    assert re.search(
        rf"(server-\d) misses {lost[1]}\..*? (server-\d) wants to lead\..*?"
        rf" \2 leads in term 2\..*? \2 commits \d+\..*? {lost[1]} starts\.",
        after,
    )


def test_what_a_dead_server_is_sent_is_lost(crash: Recording) -> None:
    tips = text_of(picture_of(crash), "title")
    assert any(re.fullmatch(r"server-\d to server-\d: .*; sent .* s, lost", tip) for tip in tips)
    assert any(re.search(r"last heartbeat; sent .*, arrives .* ms later$", tip) for tip in tips)


@pytest.mark.parametrize(
    ("election", "words"),
    [("bully", {"ELECTION", "ANSWER", "COORDINATOR"}), ("ring", {"ELECTION", "ELECTED"})],
)
def test_elections_speak_the_words_of_their_papers(election: str, words: set[str]) -> None:
    faults = (Crash(700 * MS, "leader", 300 * MS),)
    tips = " ".join(text_of(picture_of(record(plan_with(*faults, election=election))), "title"))
    assert words <= {*re.findall(r"[A-Z]{6,}", tips)}


@pytest.mark.parametrize("multicast", ["fanout", "group"])
def test_sealed_messages_are_read_whichever_way_they_go(multicast: str) -> None:
    recording = record(calm_plan(sealed=True, multicast=multicast, duration_us=700 * MS))
    tips = " ".join(text_of(picture_of(recording), "title"))
    assert re.search(r"entry \d+;", tips)
    assert re.search(r"has \d+;", tips)


def test_who_is_cut_off_or_stands_still_is_said() -> None:
    cut = Cut(700 * MS, ("server-0", "server-1"), one_way=False, for_us=200 * MS)
    recording = record(plan_with(cut, Pause(1_100 * MS, "server-4", 100 * MS), servers=5))
    (story,) = text_of(picture_of(recording, Window(650 * MS, 1_400 * MS)), "desc")
    assert "server-0, server-1 are cut off from the rest for 200 ms." in story
    said = re.findall(r"(server-\d) (is cut off|is reached again|stands still|goes on)\.", story)
    assert said == [
        ("server-0", "is cut off"),
        ("server-1", "is cut off"),
        ("server-0", "is reached again"),
        ("server-1", "is reached again"),
        ("server-4", "stands still"),
        ("server-4", "goes on"),
    ]


def test_it_is_plain_svg_and_texts_stay_texts(crash: Recording) -> None:
    title = "<script>alert(1)</script> & \x1b[31m"
    picture = draw(crash, title, None, failed=False)
    root = ET.fromstring(picture.svg)
    assert {element.tag.removeprefix(SVG) for element in root.iter()} == {
        *("svg", "title", "desc", "g", "rect", "line", "polygon", "text")
    }
    assert root[0].text == title.replace("\x1b", "\N{REPLACEMENT CHARACTER}")
    assert not re.search(r"href|url\(|style=| on\w+=", picture.svg)


def test_nothing_is_drawn_outside_of_it(crash: Recording) -> None:
    root = ET.fromstring(picture_of(crash).svg)
    width, height = float(root.get("width", 0)), float(root.get("height", 0))
    for line in root.iter(SVG + "line"):
        assert all(0 <= float(line.get(x, -1)) <= width for x in ("x1", "x2"))
        assert all(0 <= float(line.get(y, -1)) <= height for y in ("y1", "y2"))


def test_time_runs_down(crash: Recording) -> None:
    """An arrow ends below its beginning, whatever lies between."""
    root = ET.fromstring(picture_of(crash).svg)
    arrows = [group for group in root.iter(SVG + "g") if group.find(SVG + "title") is not None]
    assert arrows
    for arrow in arrows:
        line = arrow.find(SVG + "line")
        assert line is not None
        assert float(line.get("y1", 0)) < float(line.get("y2", 0))


def test_a_busy_run_is_drawn_in_part(crash: Recording, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(diagram, "PLEASANT", 20)
    picture = picture_of(crash)
    assert picture.arrows <= 20
    (story,) = text_of(picture, "desc")
    assert "crashes" in story, "it is about the loss of the leader"


def test_the_end_of_a_failed_run_is_drawn(
    crash: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diagram, "PLEASANT", 20)
    assert draw(crash, "", None, failed=True).window.until_us == crash.ended_us


def test_a_window_with_too_much_in_it_is_refused(
    crash: Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diagram, "ARROWS_MAX", 10)
    with pytest.raises(ConfigError, match=r"choose a shorter window") as refused:
        picture_of(crash, Window(0, 10_000 * MS))
    advised = re.search(r"--window 0:([\d.]+)$", str(refused.value))
    assert advised is not None
    assert 0 < picture_of(crash, Window(0, round(float(advised[1]) * 1e6))).arrows <= 10
    with pytest.raises(ConfigError, match="choose an earlier window"):
        picture_of(crash, Window(60_000 * MS, 61_000 * MS))


# --- the command ----------------------------------------------------------------------------------


def test_the_command_draws_and_says_what(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "run.svg"
    assert main(["simulate", "--seed", "5"]) == 0
    plain = capsys.readouterr().out
    assert main(["simulate", "--seed", "5", "--diagram", str(file), "--window", "0.1:0.3"]) == 0
    assert capsys.readouterr().out.startswith(plain + f"{file} shows 0.100 to 0.300 s, with ")
    assert ET.fromstring(file.read_text("utf-8"))[0].text == "Seed 5: 3 servers, election ring"


@pytest.mark.parametrize(
    ("options", "text"),
    [
        (("--seed", "5", "--window", "1:2"), "add --diagram"),
        (("--seeds", "0:2", "--diagram", "run.svg"), "need a single seed"),
        (("--seed", "5", "--diagram", "missing/run.svg"), "cannot write"),
        (("--seed", "5", "--diagram", "run.svg", "--window", "2:1"), "ends after it began"),
        (("--seed", "5", "--diagram", "run.svg", "--window", "nan:1"), "such as 2.5:4"),
        (("--seed", "5", "--diagram", "run.svg", "--window", "4"), "such as 2.5:4"),
    ],
)
def test_wrong_usage_is_told(
    options: tuple[str, ...],
    text: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    try:
        status = main(["simulate", *options])
    except SystemExit as end:
        status = int(end.code or 0)
    assert status == 2
    assert text in capsys.readouterr().err
