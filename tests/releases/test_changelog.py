"""The changelog and the guide to upgrading name the right commit and formats of each release."""

import re
from itertools import pairwise
from pathlib import Path

import pytest
from released import LATER_RELEASES, RELEASES

from distinv.wire.versions import NEWEST_PROTOCOL, SCHEMA_OF_PROTOCOL

ROOT = Path(__file__).parents[2]


def release_sections() -> list[str]:
    """Return the changelog's sections, newest first. Each begins with its version."""
    return (ROOT / "CHANGELOG.md").read_text("utf-8").split("\n## [")[1:]


def section_with(commit: str) -> str:
    (section,) = [each for each in release_sections() if f"Commit `{commit}`" in each]
    return section


def formats(protocol: int) -> str:
    return f"Protocol {protocol}, database format {SCHEMA_OF_PROTOCOL[protocol]}."


@pytest.mark.parametrize(("protocol", "commit"), RELEASES.items())
def test_changelog_has_the_commit_and_format_of_each_protocol(protocol: int, commit: str) -> None:
    assert formats(protocol) in section_with(commit)


@pytest.mark.parametrize(("release", "commit"), LATER_RELEASES.items())
def test_changelog_has_the_commits_that_kept_their_protocol(release: str, commit: str) -> None:
    assert section_with(commit).startswith(f"{release}.")


def test_changelog_begins_with_the_newest_protocol() -> None:
    assert formats(NEWEST_PROTOCOL) in release_sections()[0]


def test_changelog_links_each_release_to_the_steps_from_the_one_before() -> None:
    for section, earlier in pairwise(release_sections()):
        major, minor, _ = earlier.split(".", 2)
        assert f"/upgrade-steps.md#from-{major}{minor})" in section


def test_upgrading_guide_checks_out_the_commits_of_the_changelog() -> None:
    page = (ROOT / "docs/run/upgrading.md").read_text("utf-8")
    commits = dict(re.findall(r"\$ git worktree add \.\./distinv-(\S+) (\w+)", page))
    assert commits.keys() >= {"2.0", "3.0"}
    for release, commit in commits.items():
        assert section_with(commit).startswith(f"{release}.")
