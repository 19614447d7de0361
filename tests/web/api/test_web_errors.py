"""Status codes and problem details of rejected requests."""

import pytest
from support.web.asgi_caller import Caller

from distinv import InventoryClient
from distinv.credentials import make_claims, write_credential
from distinv.errors import (
    IdempotencyKeyReused,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    TooManyKeys,
    WatchCompacted,
)
from distinv.testing import jumping_clock
from distinv.testing.cluster import MemoryCluster
from distinv.web import access, app, bodies, make_app
from distinv.web.problems import problem
from distinv.wire.key_file import new_key
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

ELSEWHERE = "http://elsewhere.example"
ONE = {"lines": {"MUG": 1}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "path", "value", "headers", "status", "code"),
    [
        ("GET", "/nowhere", None, {}, 404, "no_such_path"),
        ("GET", "/levels/NO", None, {}, 404, "unknown_item"),
        ("GET", "/reservations/99", None, {}, 404, "unknown_reservation"),
        ("DELETE", "/levels/MUG", None, {}, 405, "method_not_allowed"),
        ("GET", "/levels?limit=many", None, {}, 400, "invalid_request"),
        ("GET", "/levels?sku=MUG", None, {}, 400, "invalid_request"),
        ("GET", "/levels?limit=1&limit=2", None, {}, 400, "invalid_request"),
        ("GET", "/ledger?since=monday", None, {}, 400, "invalid_request"),
        ("POST", "/ship", {"lines": {"MUG": "1"}}, {}, 400, "invalid_request"),
        ("POST", "/ship", {**ONE, "reson": "sold"}, {}, 400, "invalid_request"),
        ("POST", "/ship", {"lines": {"MUG": 0}}, {}, 400, "invalid_quantity"),
        ("POST", "/ship", ONE, {"content_type": "text/plain"}, 415, "unsupported"),
        ("POST", "/ship", ONE, {"origin": ELSEWHERE}, 403, "cross_site"),
        ("POST", "/ship", ONE, {"sec_fetch_site": "cross-site"}, 403, "cross_site"),
        ("GET", "/levels", None, {"host": "elsewhere.example"}, 421, "unknown_host"),
        ("GET", "/levels", None, {"host": "[::1"}, 421, "unknown_host"),
        ("GET", "/levels", None, {"sec_fetch_site": "cross-site"}, 403, "cross_site"),
        ("POST", "/ship", ONE, {"origin": "http://[::1"}, 403, "cross_site"),
        ("GET", "/reservations/" + "9" * 5_000, None, {}, 404, "not_found"),
        ("GET", "/reservations/one", None, {}, 404, "not_found"),
        ("GET", "/ledger?since=" + "9" * 5_000, None, {}, 400, "invalid_request"),
        ("POST", "/ship", ONE, {"idempotency_key": "\xff"}, 400, "invalid_request"),
        ("GET", "/items?after=" + "W1tb" * 2_000, None, {}, 400, "invalid_request"),  # [[[…
    ],
    ids=lambda each: str(each)[:40],
)
@pytest.mark.parametrize("anyio_backend", [jumping_clock("asyncio")], ids=["asyncio"])
async def test_invalid_request_gets_a_problem_response(
    call: Caller, method: str, path: str, value: object, headers: dict, status: int, code: str
) -> None:
    rejected = await call(method, path, value, **headers)
    assert (rejected.status, rejected.code) == (status, code)
    assert rejected.json["detail"]
    assert (await call("GET", "/levels/MUG")).json["on_hand"] == 5


@pytest.mark.slow
async def test_import_rejects_a_multipart_form(call: Caller) -> None:
    """Each form has a different boundary, so the same file would be imported twice."""
    rejected = await call("POST", "/imports/receive", body=b"x", content_type="multipart/form-data")
    assert (rejected.status, rejected.code) == (415, "unsupported")


@pytest.mark.slow
async def test_same_origin_request_may_change_the_stock(call: Caller) -> None:
    headers = {"origin": "http://localhost:8080", "sec_fetch_site": "same-origin"}
    assert (await call("POST", "/ship", ONE, **headers)).status == 200


@pytest.mark.parametrize(
    ("error", "status", "retry_after"),
    [
        (NoLeader(), 503, "1"),
        (Overloaded(retry_after=2.5), 503, "3"),
        (TooManyKeys(), 503, "1"),
        (IdempotencyKeyReused(original_seq=4), 422, None),
        (WatchCompacted(oldest_token="1.2.3"), 410, None),
        (OutcomeUnknown(idempotency_key="order/7"), 504, None),
    ],
    ids=lambda each: type(each).__name__,
)
def test_errors_map_to_status_and_retry_after(
    error: Exception, status: int, retry_after: str | None
) -> None:
    message = problem(error, root="/stock")
    assert message.status_code == status
    assert message.headers.get("retry-after") == retry_after
    if isinstance(error, OutcomeUnknown):
        assert b'"outcome":"/stock/outcomes/order%2F7"' in message.body


@pytest.mark.slow
async def test_oversized_body_returns_413(call: Caller, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bodies, "BODY_BYTES_MAX", 10)
    monkeypatch.setattr(bodies, "FILE_BYTES_MAX", 10)
    assert (await call("POST", "/ship", ONE)).status == 413
    assert (await call("POST", "/imports/receive", body=bytes(11))).status == 413


@pytest.mark.slow
async def test_opening_too_many_streams_returns_503(
    distinv_cluster: MemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app, "STREAMS_MAX", 1)
    async with distinv_cluster.client("web") as client:
        call = Caller(make_app(client, needs_credential=False))
        async with call.stream("GET", "/watch") as parts:
            await anext(parts)
            busy = await call("GET", "/watch")
            assert (busy.status, busy.headers["retry-after"]) == (503, "1")
            assert (await call("GET", "/items")).status == 200


@pytest.mark.slow
async def test_interrupted_import_is_reported_as_possibly_partial(
    call: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def import_file(*_: object, **__: object) -> None:
        raise NoLeader

    monkeypatch.setattr(InventoryClient, "import_file", import_file)
    message = await call("POST", "/imports/receive", body=b"x")
    assert (message.status, message.code) == (504, "import_cut_short")


# --- credentials ----------------------------------------------------------------------------------


def bearer(key: bytes, name: str, may: str) -> str:
    text = write_credential(make_credential(key, make_claims(name, may)))
    return f"Bearer {text.splitlines()[-1]}"


@pytest.mark.slow
async def test_bearer_credential_has_its_usual_rights(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(access, "CLIENTS_MAX", 1)
    key = new_key()
    async with MemoryCluster(1, key=key) as cluster, cluster.client("web", key=key) as client:
        made = make_app(
            client,
            open_client=lambda credential: cluster.client(None, key=credential),
            needs_credential=True,
        )
        call = Caller(made)
        assert (await call("GET", "/items")).status == 401
        assert (await call("GET", "/healthz")).status == 200
        assert (await call("GET", "/readyz")).json["status"] == "ok"
        for header, code in (("Basic eA==", "needed"), ("Bearer eA==", "damaged")):
            rejected = await call("GET", "/items", authorization=header)
            assert (rejected.status, rejected.code) == (401, f"credential_{code}")
        office, till = bearer(key, "ann", "office"), bearer(key, "till-7", "till")
        assert (await call("GET", "/items", authorization=till)).status == 501
        async with made.router.lifespan_context(made):
            put = await call("PUT", "/items/MUG", {}, authorization=office)
            assert put.status == 200
            await call("POST", "/receive", {"lines": {"MUG": 3}}, authorization=office)
            denied = await call("POST", "/receive", ONE, authorization=till)
            assert (denied.status, denied.code) == (403, "permission_denied")
            sold = await call("POST", "/ship", ONE, authorization=till, origin=ELSEWHERE)
            assert sold.status == 200, "browsers never add a bearer token automatically"
            (entry, _) = (await call("GET", "/ledger", authorization=till)).json["items"][::-1]
            assert entry["actor"] == "till-7"
            async with call.stream("GET", "/watch", authorization=till) as parts:
                await anext(parts)
                assert (await call("GET", "/items", authorization=office)).status == 503
            assert (await call("GET", "/items", authorization=office)).status == 200


@pytest.mark.slow
async def test_failed_bearer_client_does_not_affect_other_requests(
    distinv_cluster: MemoryCluster,
) -> None:
    async def fails() -> None:
        raise OSError(24, "too many open files")

    class Failing:
        async def __aenter__(self) -> None:
            await fails()

        async def __aexit__(self, *_: object) -> None: ...

    async with distinv_cluster.client("web") as client:
        made = make_app(client, needs_credential=False, open_client=lambda credential: Failing())  # type: ignore[arg-type]
        call = Caller(made)
        async with made.router.lifespan_context(made):
            for _ in range(2):
                message = await call(
                    "GET", "/items", authorization=bearer(new_key(), "ann", "office")
                )
                assert (message.status, message.code) == (503, "unavailable")
            assert (await call("GET", "/items")).status == 200
