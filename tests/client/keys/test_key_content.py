"""Keys and credentials that are given as the content of their files."""

import subprocess
import sys
from base64 import b64encode

import pytest

from distinv import Cluster, ConfigError, InventoryClient
from distinv.credentials import make_claims, write_credential
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

KEY = bytes(range(224, 256))
HEX = KEY.hex()
BASE64 = b64encode(KEY).decode()
CREDENTIAL = make_credential(KEY, make_claims("till", "read"))


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.parametrize("text", [HEX, f"\ufeff{HEX}\r\n", f"{BASE64}\n"])
def test_key_content_is_accepted_as_text_and_bytes(text):
    for content in text, text.encode(), text.encode("utf-16"):
        assert InventoryClient("shop", key=content)._key == KEY
        plan = Cluster("shop", data_dir="unused", key=content)._plan
        assert (plan.key, plan.key_file) == (KEY, None)


def test_credential_content_is_accepted_as_text():
    assert InventoryClient("shop", key=write_credential(CREDENTIAL))._key == CREDENTIAL


def test_existing_file_wins_over_key_content(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / HEX).write_bytes(b"k" * 32)
    assert InventoryClient("shop", key=HEX)._key == b"k" * 32


@pytest.mark.slow
@pytest.mark.anyio
async def test_key_rotation_accepts_key_content():
    new = "ab" * 32 + "\n"
    async with MemoryCluster(1, key=HEX.encode()) as shop:
        async with shop.client(key=HEX) as client:
            await client.add_key(new)
            await client.use_key(new)
        async with shop.client(key=new) as client:
            await client.drop_key(HEX, confirmed=True)
            assert len((await client.cluster()).keys) == 1


@pytest.mark.parametrize(
    "text",
    [HEX[:-1], f"KEY={HEX}", f"{HEX}\0x", BASE64[1:], write_credential(CREDENTIAL)[:-9]],
    ids=["short", "assignment", "null", "base64", "credential"],
)
def test_damaged_key_content_is_not_repeated_in_the_error(text):
    for content in text, text.encode():
        with pytest.raises(ConfigError) as raised:
            InventoryClient("shop", key=content)
        assert text[-20:-10] not in str(raised.value)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["status --key", "key add", "serve --data unused --key"])
def test_command_line_rejects_key_content(command, tmp_path):
    words = [sys.executable, "-m", "distinv", *command.split(), HEX, "--cluster", "shop"]
    words += ["--servers", "127.0.0.1"]
    error = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, timeout=60).stderr
    assert "expected a file path" in error
    assert HEX not in error


def test_make_credential_accepts_key_content():
    arguments = CREDENTIAL.claims, bytes(12)
    assert make_credential(f"{HEX}\n".encode(), *arguments) == make_credential(KEY, *arguments)
