"""The keyring file determines which cluster keys a server uses after a restart."""

import stat
from pathlib import Path

import pytest

from distinv.errors import StorageError
from distinv.runtime.data_dir.keyring_file import KEYRING_FILE, open_keyring
from distinv.wire.keyring import Keyring, make_box
from distinv.wire.seal import KeySeal

OLD, NEW, WRONG = bytes(32), bytes(range(32)), b"w" * 32


def started(directory: Path, key: bytes) -> tuple[Keyring, list[str]]:
    """Return the keyring and the log messages of a server started with `key`."""
    said: list[str] = []
    return open_keyring(directory, key, said.append), said


def changed(directory: Path, *steps: str) -> None:
    """Perform these steps of a rotation from the old key to the new key."""
    ring, _ = started(directory, OLD)
    for step in steps:
        if step == "add":
            assert ring.add_untrusted(make_box(ring.offer(), NEW)) == ""
        elif step == "use":
            assert ring.use(KeySeal(NEW).key_print) == ""
        else:
            assert ring.drop(KeySeal(OLD).key_print) == ""


def test_keyring_file_is_not_written_until_the_key_changes(tmp_path: Path) -> None:
    ring, said = started(tmp_path, OLD)
    assert (ring.keys, said) == ([OLD], [])
    assert [*tmp_path.iterdir()] == []


@pytest.mark.parametrize(
    ("steps", "keys"),
    [
        (("add",), [OLD, NEW]),
        (("add", "use"), [NEW, OLD]),
        (("add", "use", "drop"), [NEW]),
    ],
)
def test_saved_keyring_is_used_whether_the_old_or_new_key_is_configured(
    tmp_path: Path, steps: tuple[str, ...], keys: list[bytes]
) -> None:
    changed(tmp_path, *steps)
    assert stat.S_IMODE((tmp_path / KEYRING_FILE).stat().st_mode) == 0o600
    for given in (OLD, NEW):
        assert started(tmp_path, given)[0].keys == keys
    said = started(tmp_path, OLD)[1]
    assert [text for text in said if "with the dropped cluster key" in text] == (
        said if "drop" in steps else []
    )
    assert any("Replace the server's key file" in text for text in said) == ("drop" in steps)


def test_unfinished_key_rotation_is_logged_at_startup(tmp_path: Path) -> None:
    changed(tmp_path, "add")
    (said,) = started(tmp_path, NEW)[1]
    assert "a cluster key rotation is unfinished" in said
    assert KeySeal(OLD).key_print.hex() in said


def test_start_with_a_wrong_key_leaves_the_keyring_unchanged(tmp_path: Path) -> None:
    """Otherwise the right key would count as dropped, which would lock the server out."""
    changed(tmp_path, "add", "use", "drop")
    ring, said = started(tmp_path, WRONG)
    assert ring.keys == [WRONG]
    assert "is not in the saved keyring" in said[0]
    assert started(tmp_path, NEW)[0].keys == [NEW]


def test_damaged_keyring_file_error_says_what_to_do(tmp_path: Path) -> None:
    for text in ("", "nonsense\n", OLD.hex(), f"dropped {OLD.hex()}\n", f"{OLD.hex()[:8]}\n"):
        (tmp_path / KEYRING_FILE).write_text(text)
        with pytest.raises(StorageError, match="is damaged; delete it"):
            started(tmp_path, OLD)
