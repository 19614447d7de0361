"""Tests of `copy_live`, which copies a directory while a storage thread renames files in it."""

import shutil
from pathlib import Path

import pytest

from distinv.testing.conformance.storage_fixtures import COPY_TRIES, copy_live


def test_copy_live_picks_up_a_file_renamed_during_the_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The journal does this when it prepares its next segment in a thread."""
    node = tmp_path / "node"
    node.mkdir()
    (node / "next.unfinished").write_bytes(b"segment")
    copy_file = shutil.copy2

    def renamed_first(source: str, target: str, **options: bool) -> str:
        if source.endswith("unfinished"):
            Path(source).rename(node / "2.segment")
        return copy_file(source, target, **options)

    copy_tree = shutil.copytree
    monkeypatch.setattr(
        shutil, "copytree", lambda old, new: copy_tree(old, new, copy_function=renamed_first)
    )
    copy_live(node, tmp_path / "copy")
    assert [path.name for path in (tmp_path / "copy").iterdir()] == ["2.segment"]
    assert (tmp_path / "copy" / "2.segment").read_bytes() == b"segment"


def test_copy_live_raises_if_every_attempt_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tries = []

    def fails(old: Path, new: Path) -> None:
        tries.append(new)
        new.mkdir()
        raise shutil.Error([(str(old), str(new), "no space left")])

    monkeypatch.setattr(shutil, "copytree", fails)
    with pytest.raises(shutil.Error, match="no space left"):
        copy_live(tmp_path, tmp_path / "copy")
    assert len(tries) == COPY_TRIES
