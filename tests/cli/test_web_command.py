"""Options of `distinv web`, and Schemathesis runs against its OpenAPI document."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.request import urlopen

import pytest
from anyio.from_thread import start_blocking_portal

from distinv.cli.main import make_parser
from distinv.cli.serving import web
from distinv.errors import ConfigError
from distinv.testing.processes import ServerProcesses
from distinv.web.app import OPERATIONS

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine

SETTINGS = """
seed = 1
[generation]
max-examples = 3
[phases]
examples.enabled = false
coverage.enabled = false
stateful.enabled = false
[checks]
positive_data_acceptance.enabled = false  # A schema cannot express every rule for a SKU.
# Expect 503 for a future seq, and 504 for a command that a busy machine delays beyond the timeout.
not_a_server_error.expected-statuses = ["2xx", "3xx", "4xx", 503, 504]
[[operations]]
include-path = "/watch"
enabled = false
"""


@pytest.fixture
def address(quick_program: tuple[str, str]) -> Iterator[str]:
    """Serve a separate cluster, because Schemathesis revokes names and removes servers."""
    command = [sys.executable, "-m", "distinv", "web", "--bind", "127.0.0.1:0", "--timeout", "1"]
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(ServerProcesses(1, program=quick_program)) as servers,
        subprocess.Popen(
            [*command, *servers.client_arguments], stdout=subprocess.PIPE, text=True
        ) as process,
    ):
        assert process.stdout is not None
        yield process.stdout.readline().partition(" ")[0]
        process.terminate()


@pytest.mark.slow
def test_web_conforms_to_its_openapi_document(address: str, tmp_path: Path) -> None:
    with urlopen(f"{address}/readyz") as answer:
        assert json.load(answer)["status"] == "ok"
    for keep in ("keep-alive", "close"):  # Headers must be flushed even if no body follows.
        with closing(HTTPConnection(address.removeprefix("http://"), timeout=30)) as connection:
            connection.request("HEAD", "/levels", headers={"Connection": keep})
            with connection.getresponse() as answer:
                assert answer.status == 200
    settings = tmp_path / "schemathesis.toml"
    settings.write_text(SETTINGS)
    tester = str(Path(sys.executable).with_name("st"))
    ran = subprocess.run(
        [tester, "--config-file", str(settings), "run", f"{address}/openapi.json"],
        capture_output=True,
        text=True,
        cwd=tmp_path,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout[-3_000:]
    assert f"Tested: {len(OPERATIONS) - 1}\n" in ran.stdout


@pytest.mark.parametrize(
    ("bind", "message"),
    [
        ("8080x", "invalid listen address '8080x': expected HOST:PORT"),
        ("127.0.0.1:99999", "invalid listen address '127.0.0.1:99999': expected HOST:PORT"),
        ("::1", "invalid listen address '::1': expected HOST:PORT"),
        ("[2001:db8::1]:80", "cannot listen on [2001:db8::1]:80"),
        ("192.0.2.1:80", "cannot listen on 192.0.2.1:80"),
    ],
)
def test_web_reports_an_unusable_bind_address(shop: CommandLine, bind: str, message: str) -> None:
    assert message in shop("web", "--bind", bind).err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "needs_credential", "direct", "allowed"),
    [
        ("", False, True, False),
        ("--trust-proxy --allow-host shop.example", False, False, True),
        ("--credentials-only", True, True, False),
        ("--key web.key", True, True, False),
        ("--key web.key --insecure", True, True, False),
        ("--key web.key --trust-proxy", False, False, False),
    ],
)
def test_web_with_a_key_needs_a_credential_unless_it_trusts_a_proxy(
    caplog: pytest.LogCaptureFixture,
    words: str,
    needs_credential: bool,
    direct: bool,
    allowed: bool,
) -> None:
    access = web._access(make_parser().parse_args(f"web --cluster a {words}".split()), "127.0.0.1")
    assert (access["needs_credential"], access["direct"]) == (needs_credential, direct)
    assert ("shop.example" in access["hosts"]) == allowed
    assert ("without a credential" in caplog.text) == ("--trust-proxy" in words)


def test_web_with_a_key_in_the_environment_needs_a_credential(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("DISTINV_KEY", "web.key")
    options = make_parser().parse_args(["web", "--cluster=a"])
    assert web._access(options, "127.0.0.1")["needs_credential"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "address"),
    [
        ("--trust-proxy --credentials-only", "127.0.0.1"),
        ("--trust-proxy", "0.0.0.0"),
        ("--allow-host https://shop.example", "127.0.0.1"),
    ],
)
def test_web_rejects_invalid_access_options(words: str, address: str) -> None:
    with pytest.raises(ConfigError, match=words.split()[0]):
        web._access(make_parser().parse_args(f"web --cluster a {words}".split()), address)


@pytest.mark.slow
def test_web_warns_if_an_allowed_origin_gets_anonymous_rights(
    caplog: pytest.LogCaptureFixture,
) -> None:
    words = [
        "web",
        "--cluster",
        "a",
        "--allow-origin",
        "https://shop.example/",
        "--path-prefix",
        "/stock/",
    ]
    access = web._access(make_parser().parse_args(words), "127.0.0.1")
    assert (access["origins"], access["path_prefix"]) == ({"https://shop.example"}, "/stock")
    assert "every page of https://shop.example" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(("address", "needs_credential"), [("::1", False), ("::", True)])
def test_web_treats_ipv6_addresses_like_ipv4_ones(address: str, needs_credential: bool) -> None:
    words = f"web --cluster a --bind [{address}]:8080 --allow-host [FD00::0:5]".split()
    access = web._access(make_parser().parse_args(words), address)
    assert access["needs_credential"] == needs_credential
    assert {address, "fd00::5"} <= set(access["hosts"])


def test_web_reports_missing_packages_and_unsupported_backends(
    shop: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "uvicorn", None)
    assert "pip install 'distinv[web]'" in shop("web").err
    assert "omit --backend" in shop("web", "--backend", "trio").err
