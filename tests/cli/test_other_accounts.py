"""A shop without a key, as the machine's other accounts meet it."""

import json
import socket
import subprocess
import sys
from contextlib import contextmanager

import httpx
import pytest
from support.other_account import NEEDS_ROOT, sockets_of_another_account

from distinv import errors
from distinv.cli.main import main
from distinv.sync import InventoryClient

pytestmark = [NEEDS_ROOT, pytest.mark.slow]


@contextmanager
def running(*words):
    """Run a command, and yield its output."""
    command = [sys.executable, "-m", "distinv", *words, "--cluster=shop"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout
        finally:
            process.terminate()


@contextmanager
def serving(folder, *words):
    """Run a server with its page, and yield the addresses of both."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        server = f"127.0.0.1:{probe.getsockname()[1]}"
    where = f"--bind={server}", f"--servers={server}", "--web=127.0.0.1:0"
    with running("serve", f"--data={folder}", "--expect=1", "--json", *where, *words) as output:
        yield server, next(each["url"] for each in map(json.loads, output) if "url" in each)


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(folder / "state"))
        with serving(folder / "data") as addresses:
            yield addresses


def status_of(url):
    return httpx.get(url, timeout=60).status_code


@pytest.mark.parametrize("transport", [None, "udp", "tcp"])
def test_server_without_a_key_refuses_the_client_of_another_account(shop, transport):
    options = {"servers": [shop[0]], "transport": transport, "timeout": 60}
    with InventoryClient("shop", **options) as owner:
        owner.put_item(f"MUG-{transport}")
    with (
        sockets_of_another_account(),
        InventoryClient("shop", **options) as stranger,
        pytest.raises(errors.PermissionDenied, match=r"refuses this account.*add a key"),
    ):
        stranger.put_item("PLATE")


def test_doctor_names_the_refused_account_as_the_only_cause(shop, capsys):
    with sockets_of_another_account():
        assert main(["doctor", "--cluster=shop", f"--servers={shop[0]}"]) != 0
    problems = [line for line in capsys.readouterr().out.splitlines() if line.startswith("!!")]
    assert len(problems) == 1
    assert "refuses this account" in problems[0]


@pytest.mark.parametrize("path", ["/", "/levels", "/watch"])
def test_page_without_a_key_refuses_another_account(shop, path):
    assert httpx.head(shop[1] + path, timeout=60).status_code == 200
    with sockets_of_another_account():
        refusal = httpx.get(shop[1] + path, timeout=60)
    assert refusal.status_code == 403
    assert "add a key" in refusal.text


@pytest.mark.parametrize("path", ["/healthz", "/metrics"])
def test_monitoring_stays_open_to_another_account(shop, path):
    with sockets_of_another_account():
        assert status_of(shop[1] + path) == 200


@pytest.mark.parametrize(("words", "status"), [([], 403), (["--trust-proxy"], 200)])
def test_web_serves_another_account_only_as_a_trusted_proxy(shop, words, status):
    with running("web", "--bind=127.0.0.1:0", f"--servers={shop[0]}", *words) as output:
        url = output.readline().partition(" ")[0]
        with sockets_of_another_account():
            assert status_of(f"{url}/levels") == status


def test_insecure_server_and_its_page_serve_another_account(tmp_path):
    # Both listen on loopback and have a list of servers, so nothing is broadcast.
    with serving(tmp_path, "--insecure") as (server, url), sockets_of_another_account():
        with InventoryClient("shop", servers=[server], timeout=60) as stranger:
            stranger.put_item("MUG")
        assert status_of(f"{url}/items/MUG") == 200
