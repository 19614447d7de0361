"""Tests of how the upgrade benchmark adapts to the protocol of the earlier release."""

from pathlib import Path

import anyio
import pytest

from benchmarks.failures import upgrade
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("source", "protocol"), [("SPEAKS = (1, 2)", 2), ("PROTOCOL_VERSIONS = (1, 7)", 7)]
)
def test_protocol_of_reads_the_release_and_not_this_code(
    source: str, protocol: int, tmp_path: Path
) -> None:
    (tmp_path / "distinv/wire").mkdir(parents=True)
    (tmp_path / "distinv/__init__.py").touch()
    (tmp_path / "distinv/wire/frame.py").write_text(source)
    assert anyio.run(upgrade.protocol_of, tmp_path) == protocol


def test_protocol_of_reads_this_code_as_a_future_baseline() -> None:
    assert anyio.run(upgrade.protocol_of, Path(__file__).parents[2]) == NEWEST_PROTOCOL


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [(2, NEWEST_PROTOCOL, True), (NEWEST_PROTOCOL, NEWEST_PROTOCOL, True), (2, 2, False)],
)
def test_upgrade_succeeds_only_on_the_newest_protocol(
    before: int, after: int, expected: bool
) -> None:
    data = {"protocols": [before, after], "failed_count": 0, "digests": [("a", "b")]}
    assert upgrade.succeeded({"upgrade": data}) == expected
