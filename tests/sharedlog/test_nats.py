"""NATS-specific behavior of the shared log: logins, stream settings and lost streams."""

import asyncio
import json
import secrets
import socket
import sys
import tomllib
from base64 import urlsafe_b64encode
from contextlib import aclosing, asynccontextmanager, suppress
from importlib.metadata import version
from pathlib import Path
from urllib.parse import urlsplit

import anyio
import pytest
import trustme
from nats import connect
from support.sharedlog.passwords import assert_no_secret

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog import nats_connection, nats_reader
from distinv.sharedlog.api import VALUE_BYTES_MAX, LogContext, ValueTooLarge
from distinv.sharedlog.nats import open_nats, stream_names
from distinv.sharedlog.nats_settings import read_settings
from distinv.sharedlog.risks import risks_among
from distinv.testing.conformance.shared_log import read_records
from distinv.testing.log_services import is_installed, log_service
from distinv.testing.log_services.nats import NatsService

pytestmark = [
    pytest.mark.slow,
    pytest.mark.extended,
    pytest.mark.anyio,
    pytest.mark.skipif(not is_installed("nats"), reason="nats-server is not installed"),
]
both_loops = pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def opened(url, name="", **access):
    context = LogContext(url, name or secrets.token_hex(8), **access)
    async with aclosing(await open_nats(context)) as log:
        with anyio.fail_after(120):
            yield log


@pytest.mark.parametrize(
    "rest",
    [
        "",
        "u:hunter",
        "u:a@hunter@127.0.0.1",
        "u:1/hunter@127.0.0.1",
        "u:hunter@127.0.0.1:99999",
        "u:hunter@127.0.0.1,nats://u:hunter2@127.0.0.1",
        "127.0.0.1?password=hunter",
        "127.0.0.1?replicas=0",
        "127.0.0.1?handshake_first=hunter",
        "127.0.0.1?monitor=hunter",
    ],
)
async def test_invalid_url_is_rejected_without_leaking_the_password(rest):
    with pytest.raises(ConfigError) as raised:
        await open_nats(LogContext(f"nats://{rest}", "shop"))
    assert_no_secret(raised.value)


@pytest.mark.parametrize("login", [{"user": "shop", "password": "hunter2"}, {"token": "hunter2"}])
async def test_credentials_come_from_the_environment(login, monkeypatch):
    async with NatsService(1, {"authorization": login}) as service:
        for key in login:
            monkeypatch.setenv(f"NATS_{key.upper()}", "hunter3")
        async with opened(service.url) as log:
            with pytest.raises(ConfigError, match="NATS_PASSWORD") as raised:
                await log.get("header")
        assert_no_secret(raised.value)
        for key, value in login.items():
            monkeypatch.setenv(f"NATS_{key.upper()}", value)
        async with opened(service.url) as log:
            assert await log.get("header") is None


async def test_credentials_file_without_a_jwt_is_rejected(tmp_path, monkeypatch):
    (tmp_path / "creds").write_text("-----BEGIN USER NKEY SEED-----\nhunter\n")
    monkeypatch.setenv("NATS_CREDS", str(tmp_path / "creds"))
    with pytest.raises(ConfigError, match="user JWT"):
        await open_nats(LogContext("nats://127.0.0.1", "shop"))


@pytest.mark.parametrize("separator", [",", ", nats://", ",u:p%40@", ",nats://u:p%40@"])
def test_url_list_is_parsed_like_in_other_nats_clients(separator):
    settings = read_settings(f"nats://u:p%40@n1:1{separator}n2")
    assert settings.hosts == ["n1:1", "n2:4222"]
    assert settings.login == {"user": "u", "password": "p@"}


@pytest.fixture
def operator():
    """Return the settings of a server that checks JWTs, and a user's credentials as text."""
    nkeys = pytest.importorskip("nkeys")
    kinds = [nkeys.PREFIX_BYTE_OPERATOR, *[nkeys.PREFIX_BYTE_ACCOUNT] * 2, nkeys.PREFIX_BYTE_USER]
    seeds = [nkeys.encode_seed(secrets.token_bytes(32), kind) for kind in kinds]
    root, system, account, user = map(nkeys.from_seed, seeds)

    def encode(data):
        return urlsafe_b64encode(data).decode().rstrip("=")

    def name(key):
        return key.public_key.decode()

    def jwt(issuer, subject, **claims):
        header = {"typ": "JWT", "alg": "ed25519-nkey"}
        body = {"iss": name(issuer), "sub": name(subject), "nats": {"version": 2, **claims}}
        text = ".".join(encode(json.dumps(part).encode()) for part in (header, body))
        return f"{text}.{encode(issuer.sign(text.encode()))}"

    limits = dict.fromkeys(["subs", "data", "payload", "conn", "disk_storage"], -1)
    return {
        "operator": jwt(root, root, type="operator"),
        "system_account": name(system),
        "resolver": "MEMORY",
        "resolver_preload": {
            name(system): jwt(root, system, type="account"),
            name(account): jwt(root, account, type="account", limits=limits),
        },
    }, (
        f"-----BEGIN NATS USER JWT-----\n{jwt(account, user, type='user', **limits)}\n"
        f"-----BEGIN USER NKEY SEED-----\n{seeds[-1].decode()}\n"
    )


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
async def test_credentials_file_is_reread_at_each_login(operator, newline, tmp_path, monkeypatch):
    (settings, text), file = operator, tmp_path / "creds"
    file.write_text(text, newline=newline)
    monkeypatch.setenv("NATS_CREDS", str(file))
    async with NatsService(1, settings) as service, opened(service.url) as log:
        file.write_text(text.replace("USER JWT", "damaged"), newline=newline)
        with pytest.raises(ConfigError, match="user JWT"):
            await log.get("header")
        file.write_text(text, newline=newline)
        await log.put("header", b"h")


async def test_missing_nkeys_package_is_reported(nats, tmp_path, monkeypatch):
    (tmp_path / "seed").write_text("hunter")
    monkeypatch.setenv("NATS_NKEY", str(tmp_path / "seed"))
    monkeypatch.setitem(sys.modules, "nkeys", None)
    async with opened(nats.url) as log:
        with pytest.raises(ConfigError, match="package nkeys"):
            await log.get("header")


async def test_documented_permissions_are_sufficient():
    allowed = {"publish": ["distinv.shop.>", "$JS.API.>", "$JS.FC.>"], "subscribe": ["_INBOX.>"]}
    users = [{"user": "u", "password": "p@", "permissions": allowed}]
    async with NatsService(1, {"authorization": {"users": users}}) as service:
        url = service.url.replace("nats://", "nats://u:p%40@")
        async with opened(url, "shop") as log:
            await log.put("header", b"h")
            for _ in range(8):  # This is enough to trigger flow control.
                await log.append(bytes(VALUE_BYTES_MAX))
            assert len(await read_records(log, 1, 8)) == 8
        async with opened(url, "other") as log:
            with pytest.raises(ConfigError, match="allow the subjects"):
                await log.put("header", b"h")


@pytest.mark.parametrize(
    ("settings", "option", "advice"),
    [
        ({"max_payload": 1_024}, "", "max_payload"),
        ({"jetstream": False}, "", "--jetstream"),
        ({}, "&replicas=3", "check replicas"),
    ],
)
async def test_misconfigured_nats_server_is_rejected(settings, option, advice):
    async with NatsService(1, settings) as service, opened(service.url + option) as log:
        with pytest.raises(ConfigError, match=advice):
            await log.put("header", b"h")


async def test_lowered_max_payload_does_not_stop_a_running_server(nats, monkeypatch):
    async with opened(nats.url) as log:
        await log.put("header", b"h")
        await log.append(b"r")
        log._current.close()
        monkeypatch.setattr(nats_connection, "_PAYLOAD_BYTES_MIN", 2**30)
        with pytest.raises(LogUnavailable, match="max_payload"):
            await log.get("header")


def account(max_payload):
    shop = {"jetstream": "enabled", "users": [{"user": "u", "password": "p"}]}
    return {"accounts": {"SHOP": shop | {"limits": {"max_payload": max_payload}}}}


async def assert_limit(log, setting, limit):
    last = await log.last_index()
    with pytest.raises(ValueTooLarge, match=f"{setting} of {limit} bytes") as record:
        await log.append(bytes(limit + 1))
    with pytest.raises(ValueTooLarge) as blob:
        await log.put("piece", bytes(limit))
    assert await log.append(bytes(record.value.bytes_max)) == last + 1
    await log.put("piece", bytes(blob.value.bytes_max))
    assert f"{setting} of {limit} bytes" in "\n".join(await log.warnings())


@pytest.mark.parametrize("settings", [account, lambda limit: {"max_payload": limit}])
async def test_new_max_payload_is_reported_after_nats_reloads_its_config(settings):
    async with NatsService(1, settings(100_000)) as service:
        url = service.url.replace("nats://", "nats://u:p@")
        async with opened(url) as log:
            await log.put("header", bytes(90_000))
            await assert_limit(log, "max_payload", 100_000)
            await service.reconfigure(settings(10_000))
            with suppress(LogUnavailable):  # The reload may have closed the old connection.
                await log.last_index()
            await assert_limit(log, "max_payload", 10_000)
            assert await log.get("header") == bytes(90_000)
            await service.reconfigure(settings(100_000))
            with suppress(LogUnavailable):  # The old connection may fail once.
                await log.append(bytes(50_000))
            await assert_limit(log, "max_payload", 100_000)


async def test_lowered_max_msg_size_is_reported(nats):
    name = secrets.token_hex(8)
    async with opened(nats.url, name) as log, await connect(nats.url.partition("?")[0]) as client:
        await log.put("header", b"h")
        for stream in stream_names(name):
            config = (await client.jetstream().stream_info(stream)).config
            await client.jetstream().update_stream(config, max_msg_size=10_000)
        await assert_limit(log, "max_msg_size", 10_000)


def test_driver_is_pinned_to_the_tested_minor_version():
    """Before changing the pin, compare `nats_connection._Client` with the driver's source."""
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    major, minor = map(int, version("nats-py").split(".")[:2])
    pin = f"nats-py>={major}.{minor},<{major}.{minor + 1}"
    assert pin in project["optional-dependencies"]["nats"]


@both_loops
async def test_read_only_log_needs_no_write_or_create_permission():
    calls = [f"$JS.API.STREAM.{call}" for call in ("INFO.*", "MSG.GET.*", "NAMES")]
    users = [
        {"user": "server", "password": "p"},
        {"user": "till", "password": "p", "permissions": {"publish": calls}},
        {"user": "guest", "password": "p", "permissions": {"publish": ["other"]}},
    ]
    async with NatsService(1, {"authorization": {"users": users}}) as service:
        server, till, guest = (service.url.replace("//", f"//{u['user']}:p@", 1) for u in users)
        async with opened(server, "shop") as log, opened(till, "shop", read_only=True) as reader:
            assert (await reader.get("header"), await reader.last_index()) == (None, 0)
            await log.put("header", b"h")
            for payload in (b"trimmed", b"", b"last"):
                await log.append(payload)
            await log.trim(2)
            assert (await reader.get("header"), await reader.get("other")) == (b"h", None)
            assert await read_records(reader, 1, 3) == await read_records(log, 1, 3)
        async with opened(guest, "shop", read_only=True) as reader:
            with pytest.raises(ConfigError, match="allow this user to publish to"):
                await reader.last_index()


async def test_stray_messages_do_not_stop_the_reader_or_add_a_record(nats):
    name, seen = secrets.token_hex(8), []
    stream = stream_names(name)[0]

    async def deliver(records):
        seen.extend(record.payload for record in records)
        if len(seen) > 1:
            scope.cancel()
        else:
            tasks.start_soon(send_strays)

    async def send_strays():
        jetstream = client.jetstream()
        [consumer] = await jetstream.consumers_info(stream)
        inbox, purge = consumer.config.deliver_subject, f"$JS.API.STREAM.PURGE.{stream}"
        await jetstream.add_stream(name=name, subjects=[name])
        for _ in range(2):
            await jetstream.publish(name, b"of another stream")
        await jetstream.add_consumer(name, deliver_subject=inbox, ack_policy="none")
        for reply, headers in [
            ("", None),
            ("", {"Status": "409"}),
            (purge, {"Status": "100"}),
            ("", {"Status": "100", "Nats-Consumer-Stalled": purge}),
            (f"$JS.ACK.{stream}.{consumer.name}.1.2.2.5.0", None),
        ]:
            await client.publish(inbox, b"stray", reply, headers)
            await client.flush()
            for _ in range(3):  # These round trips give the reader time to react.
                assert await log.last_index() == 1
        assert (await jetstream.stream_info(stream)).state.messages == 1
        await log.append(b"second")

    async with opened(nats.url, name) as log, await connect(nats.url.partition("?")[0]) as client:
        await log.put("header", b"h")
        await log.append(b"first")
        async with anyio.create_task_group() as tasks:
            with anyio.CancelScope() as scope:
                await log.follow(1, deliver)
    assert seen == [b"first", b"second"]


async def test_reply_subjects_are_unpredictable(nats):
    async with opened(nats.url) as log, await connect(nats.url.partition("?")[0]) as client:
        await log.put("header", b"h")
        answers = await client.subscribe("_INBOX.>")
        # The driver's `flush` can overtake the subscription, so the first replies may be missed.
        while answers.pending_msgs < 2:
            await log.append(b"r")
        one, two = [(await answers.next_msg(60)).subject.rpartition(".")[2] for _ in range(2)]
    assert sum(a != b for a, b in zip(one, two)) > 10


@pytest.mark.parametrize("option", ["", "?handshake_first=true"])
async def test_connects_to_a_server_with_handshake_first(option, tmp_path, monkeypatch):
    authority, ca, pem = trustme.CA(), str(tmp_path / "ca"), str(tmp_path / "server")
    authority.cert_pem.write_to_path(ca)
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
    monkeypatch.setenv("NATS_CA", ca)
    tls = {"cert_file": pem, "key_file": pem, "handshake_first": True, "timeout": 0.5}
    async with NatsService(1, {"tls": tls}) as service:
        url = service.url.partition("?")[0] + option
        async with opened(url) as log:
            assert await log.get("header") is None


async def test_handshake_first_never_falls_back_to_plain_text(nats):
    async with opened(f"{nats.url}&handshake_first=true") as log:
        with pytest.raises(LogUnavailable, match="does not begin with a TLS handshake"):
            await log.get("header")


async def test_connection_failure_reports_its_cause():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        async with opened(f"nats://127.0.0.1:{closed.getsockname()[1]}") as log:
            with pytest.raises(LogUnavailable, match="Errno"):
                await log.get("header")


async def test_connection_lost_with_unsent_data_leaks_no_task(nats):
    before = asyncio.all_tasks()
    async with opened(nats.url) as log:
        await log.put("header", b"h")
        # This is how asyncio reports a reset. The driver sees it before sending the record.
        log._current._client._transport._io_reader.set_exception(ConnectionResetError())
        with pytest.raises(LogUnavailable, match="connection was lost"):
            await log.append(b"unsent")
    await anyio.wait_all_tasks_blocked()
    assert asyncio.all_tasks() <= before


async def test_closing_during_a_login_leaks_no_task(nats):
    before = asyncio.all_tasks()
    for steps in range(12):
        async with opened(nats.url) as log:
            call = asyncio.create_task(log.get("header"))
            for _ in range(steps):
                await asyncio.sleep(0)
        with suppress(LogUnavailable):
            await call
    await anyio.wait_all_tasks_blocked()
    assert asyncio.all_tasks() <= before


async def test_follow_removes_its_consumer(nats, monkeypatch):
    monkeypatch.setattr(nats_reader, "_CLEAN_UP_NS", 3_600 * 10**9)
    name = secrets.token_hex(8)
    async with opened(nats.url, name) as log, await connect(nats.url.partition("?")[0]) as client:
        await log.put("header", b"h")
        await log.append(b"r")
        await read_records(log, 1, 1)
        while await client.jetstream().consumers_info(stream_names(name)[0]):
            pass


async def test_unsafe_settings_produce_warnings():
    async with NatsService(1, {"jetstream": {"store_dir": "node0"}}) as service:
        plain = service.url.partition("?")[0]
        async with await connect(plain) as client:
            await client.jetstream().add_stream(
                name=stream_names("shop")[0],
                subjects=["distinv.shop.records"],
                storage="memory",
                max_msgs=10,
            )
        async with opened(service.url, "shop") as log:
            await log.put("header", b"h")
            warnings = await log.warnings()
        risks = "\n".join(risks_among(warnings))
        for expected in ("in memory", "max_msgs", "does not sync"):
            assert expected in risks
        assert "1 of the 3 replicas" in "\n".join(warnings)
        assert "1 of the 3 replicas" not in risks
        assert "cannot check the NATS sync_interval" in await risks_at(plain)


async def risks_at(url):
    async with opened(url) as log:
        return "\n".join(risks_among(await log.warnings()))


async def test_log_is_safe_only_if_every_node_is_known_to_sync(nats, monkeypatch):
    monkeypatch.setattr("distinv.sharedlog.nats_warnings._MONITOR_S", 60)
    async with log_service("nats") as service:
        hosts, _, monitors = service.url.partition("?monitor=")
        one_host = hosts.partition(",")[0]
        first, second, _ = monitors.split(",")
        assert await risks_at(service.url) == ""
        assert await risks_at(f"{one_host}?monitor={monitors}") == ""
        for listed in (first, f"{first},{second}", f"{first},{first}/,{second}"):
            assert "of every node" in await risks_at(f"{one_host}?monitor={listed}")
        silent = await risks_at(f"{hosts}?monitor={first},http://127.0.0.1:1,http://127.0.0.1:2")
        assert silent.count("does not answer") == 2
        other_service = nats.url.partition("?monitor=")[2]
        assert "of every node" in await risks_at(f"{one_host}?monitor={other_service}")


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
async def test_unresponsive_address_of_a_host_is_skipped(nats, dns):
    dns["nats.test"] = ["127.0.0.2", "127.0.0.1"]
    port = urlsplit(nats.url).port
    with socket.create_server(("127.0.0.2", port)):
        async with opened(f"nats://nats.test:{port}") as log:
            assert await log.get("header") is None


async def test_tls_verifies_host_name_and_sends_client_certificate(dns, tmp_path, monkeypatch):
    authority = trustme.CA()
    ca, server, client = (str(tmp_path / name) for name in ("ca", "server", "client"))
    authority.cert_pem.write_to_path(ca)
    for name, path in (("nats.test", server), ("shop.test", client)):
        authority.issue_cert(name).private_key_and_cert_chain_pem.write_to_path(path)
    monkeypatch.setenv("NATS_CA", ca)
    monkeypatch.setenv("NATS_CERT", client)
    dns["nats.test"] = dns["other.test"] = ["127.0.0.1"]
    tls = {"ca_file": ca, "cert_file": server, "key_file": server, "verify": True}
    async with NatsService(1, {"tls": tls}) as service:
        port = urlsplit(service.url).port
        async with opened(f"nats://nats.test:{port}") as log:
            assert await log.get("header") is None
        async with opened(f"nats://other.test:{port}") as log:
            with pytest.raises(ConfigError, match="Hostname mismatch"):
                await log.get("header")


async def test_unresponsive_host_is_skipped(nats):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = nats.url.replace("nats://", f"nats://127.0.0.1:{silent.getsockname()[1]},")
        async with opened(url) as log:
            assert await log.get("header") is None


async def test_follow_ends_when_the_stream_is_replaced(nats):
    async def replace(records):
        assert records[-1].payload == b"old"
        await log.destroy()
        await log.put("header", b"new")
        await log.append(b"new")
        await log.append(b"new")

    async with opened(nats.url) as log:
        await log.put("header", b"old")
        await log.append(b"old")
        with pytest.raises(LogUnavailable):
            await log.follow(1, replace)


@both_loops
async def test_follow_ends_when_the_service_is_rolled_back():
    async with log_service("nats", nodes=1) as service, opened(service.url) as log:
        await log.put("header", b"h")
        await service.save()
        with suppress(LogUnavailable):  # The old connection may fail once.
            await log.get("header")
        await log.append(b"forgotten")
        with pytest.raises(LogUnavailable):
            await log.follow(1, lambda _: service.roll_back())
        assert (await log.get("header"), await log.last_index()) == (b"h", 0)


async def test_streams_get_three_replicas_in_a_nats_cluster():
    async with log_service("nats") as service, opened(service.url) as log:
        while True:
            with suppress(LogUnavailable):
                await log.put("header", b"h")
                assert not [line for line in await log.warnings() if "stream" in line]
                return
            await anyio.sleep(0.1)
