"""Loading keys and credentials in every form in which they may be saved or pasted."""

import base64
import logging
import os
from pathlib import Path
from textwrap import wrap

import pytest

from distinv.credentials import make_claims, write_credential
from distinv.errors import ConfigError
from distinv.wire.key_file import (
    anchored,
    content_or_path,
    fingerprint_of,
    load_key,
    load_secret,
    new_key,
)
from distinv.wire.keyring import make_credential

KEY = bytes(range(32))
TILL = make_credential(KEY, make_claims("till-7", "till", locations=["café"]))
TEXT = write_credential(TILL)


def written(directory: Path, content: bytes, mode: int = 0o600) -> Path:
    path = directory / "shop.key"
    path.write_bytes(content)
    path.chmod(mode)
    return path


def test_new_keys_differ() -> None:
    assert len(new_key()) == len(KEY)
    assert new_key() != new_key()


@pytest.mark.parametrize(
    "content",
    [
        KEY,
        KEY.hex().encode(),
        KEY.hex().upper().encode() + b"\r\n",
        base64.b64encode(KEY) + b"\n",
        f"{KEY.hex()}\r\n".encode("utf-8-sig"),
        f"{KEY.hex()}\r\n".encode("utf-16"),
        f"\ufeff{KEY.hex()}\r\n\r\n".encode("utf-16-be"),
        f'"{KEY.hex()}" \r\n'.encode(),
    ],
    ids=["raw", "hex", "hex line", "base64", "Notepad", "PowerShell", "big endian", "echo"],
)
def test_load_key_accepts_common_file_encodings(tmp_path: Path, content: bytes) -> None:
    path = written(tmp_path, content)
    assert load_key(path) == load_key(str(path)) == load_secret(path) == KEY


@pytest.mark.parametrize(
    "content",
    [
        TEXT.encode(),
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        TEXT.splitlines()[1].encode(),
        "\n  ".join(wrap(TEXT.splitlines()[1], 70, break_on_hyphens=False)).encode(),
        TEXT.replace("\n", " ").encode(),
    ],
    ids=["as written", "Notepad", "PowerShell", "pasted", "by mail", "on one line"],
)
def test_load_secret_accepts_reformatted_credential_files(tmp_path: Path, content: bytes) -> None:
    assert load_secret(written(tmp_path, content)) == TILL
    assert load_secret(content) == TILL


@pytest.mark.parametrize("name", ["a", "ab", "abc"])
def test_quoted_credential_of_any_length_is_accepted(name: str) -> None:
    credential = make_credential(KEY, make_claims(name, "till"))
    line = write_credential(credential).splitlines()[1]
    assert load_secret(f'"{line}" \r\n'.encode()) == credential


def test_loaders_pass_through_values_that_are_not_paths() -> None:
    assert load_key(None) is None
    assert load_key(KEY) == KEY
    assert load_secret(TILL) is TILL


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (b"", "is empty"),
        (b" \r\n", "is empty"),
        (b"x" * 31, "holds no key"),
        (KEY.hex().encode()[:-2], "holds no key"),
        (b"\xff" * 40, "holds no key"),
        (TEXT.encode()[:-20], "damaged: copy the file again"),
        (TEXT.replace("A", "B").encode(), "damaged: copy the file again"),
        (TEXT.encode() * 2, "damaged: copy the file again"),
        (b"distinv-credential:", "damaged: copy the file again"),
    ],
    ids=lambda value: value if isinstance(value, str) else "content",  # A credential is random.
)
def test_load_secret_rejects_invalid_files(tmp_path: Path, content: bytes, words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        load_secret(written(tmp_path, content))


def test_load_key_rejects_a_credential(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="the credential of 'till-7', but the cluster key"):
        load_key(written(tmp_path, TEXT.encode()))


def test_load_key_rejects_bad_paths_and_lengths(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="No such file"):
        load_key(tmp_path / "missing")
    with pytest.raises(ConfigError, match="but got a cluster key") as raised:
        load_key(KEY.hex())
    assert KEY.hex() not in str(raised.value), "the error must not leak the key"
    with pytest.raises(ConfigError, match="the key file name is empty"):
        load_key("")
    with pytest.raises(ConfigError, match="not 5"):
        load_key(b"short")


@pytest.mark.skipif(os.name != "posix", reason="requires POSIX file modes")
def test_world_readable_key_file_logs_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING):
        load_secret(written(tmp_path, TEXT.encode(), 0o640))
        assert not caplog.records
        load_secret(written(tmp_path, TEXT.encode(), 0o644))
    assert "chmod 600" in caplog.text


def test_credential_in_place_of_a_path_is_rejected_without_being_quoted() -> None:
    with pytest.raises(ConfigError, match="but got a credential") as raised:
        load_secret(TEXT)
    assert TEXT.split()[-1] not in str(raised.value)


def test_fingerprint_of_accepts_a_key_a_file_or_a_fingerprint(tmp_path: Path) -> None:
    fingerprint = fingerprint_of(KEY)
    assert fingerprint != fingerprint_of(bytes(32))
    assert fingerprint_of(str(written(tmp_path, KEY))) == fingerprint
    assert fingerprint_of("ABCDEF01") == "abcdef01"


def test_text_is_taken_for_content_only_if_it_is_a_secret() -> None:
    assert load_key(content_or_path(KEY.hex())) == KEY
    assert content_or_path("shop.key") == "shop.key"


@pytest.mark.parametrize("name", [KEY.hex()[:-1], "secret\0"])
def test_name_that_may_be_a_damaged_key_is_not_repeated(name: str) -> None:
    with pytest.raises(ConfigError, match="not shown") as raised:
        load_key(name)
    assert name not in str(raised.value)


def test_anchored_changes_only_the_relative_path_of_an_existing_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = written(tmp_path, KEY)
    monkeypatch.chdir(tmp_path)
    assert os.path.isabs(anchored("shop.key"))
    assert path.samefile(anchored(Path("shop.key")))
    for unchanged in path, "missing.key", KEY, None:
        assert anchored(unchanged) is unchanged
