"""Test that the questions in questions.toml are answered within two links of the README."""

import re
import tomllib
from pathlib import Path

import pytest
from documents import DOCS, ROOT, links, sections

QUESTIONS = tomllib.loads(Path(__file__).with_name("questions.toml").read_text("utf-8"))


@pytest.fixture(scope="module")
def within_two_links() -> set[Path]:
    first = {page for page, _ in links(ROOT / "README.md") if page.suffix == ".md"}
    return first | {target for page in first for target, _ in links(page)}


@pytest.mark.parametrize("question", QUESTIONS)
def test_question_is_answered(question: str, within_two_links: set[Path]) -> None:
    assert QUESTIONS[question], "the question names no section"
    for place, *phrases in QUESTIONS[question]:
        page, anchor = place.split("#")
        assert DOCS / page in within_two_links
        visible = re.sub(r"<!--.*?-->|(?<=\])\([^)]*\)", "", sections(DOCS / page)[anchor])
        text = " ".join(visible.split())
        assert phrases
        assert [phrase for phrase in phrases if phrase not in text] == [], place
