"""WooCommerce's REST API, as verified with version 10.5. No other module knows its requests."""

import os
import re
from base64 import b64encode
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from email.utils import parsedate_to_datetime
from itertools import batched
from pathlib import Path
from typing import Any, Literal, Self

import httpx
from msgspec import DecodeError, Struct, json

from distinv._util.messages import Message
from distinv.errors import ConfigError

OPEN = ("pending", "on-hold", "processing")
STANDARD = (*OPEN, "completed", "cancelled", "refunded", "failed", "draft")
"""Any other status belongs to a plugin."""
_HOLD = timedelta(minutes=60)
"""The default of the setting "Hold stock"."""
OVERLAP = timedelta(seconds=30)
"""A change is dated before it becomes visible, and dates have whole seconds."""
_PAGE = 100
_PAGE_OVERLAP = 5
"""A deletion moves the later rows forward, so that adjacent pages would skip one."""
_ADDRESS = re.compile(r"https://[^\s/@?#]+(/[^\s@?#]*)?")


class ShopError(Exception):
    """A request has failed. The text never has the key or the secret."""

    retry_after_s = 0.0


class Product(Struct, frozen=True):
    """A product or a variation."""

    id: int
    parent_id: int
    type: str
    name: str
    sku: str
    manage_stock: bool | Literal["parent"]
    stock_quantity: int | float | None


class _Meta(Struct, frozen=True):
    key: str
    value: Any


type _MetaData = list[_Meta] | dict[str, _Meta]
"""PHP writes a list as an object if a plugin has removed one of its entries."""


def _meta(data: _MetaData, key: str) -> str:
    entries = data.values() if isinstance(data, dict) else data
    return next((str(entry.value) for entry in entries if entry.key == key), "")


class OrderLine(Struct, frozen=True):
    product_id: int
    variation_id: int
    sku: str | None
    """The product's current SKU, or None if the product has been deleted."""
    name: str
    quantity: int | float
    meta_data: _MetaData

    @property
    def product(self) -> int:
        return self.variation_id or self.product_id

    @property
    def restocked(self) -> str:
        """The units that refunds have put back, or "" for none."""
        return _meta(self.meta_data, "_restock_refunded_items").lstrip("0")


class Order(Struct, frozen=True):
    id: int
    number: str
    status: str
    created_via: str | None
    date_created: datetime
    date_created_gmt: datetime
    date_completed_gmt: datetime | None
    line_items: list[OrderLine]
    meta_data: _MetaData
    date_modified_gmt: datetime | None = None

    @property
    def stage(self) -> str:
        """The status. The trash cancels an open order, and brings no parcel back."""
        if self.status != "trash":
            return self.status.removeprefix("checkout-")
        earlier = _meta(self.meta_data, "_wp_trash_meta_status").removeprefix("wc-")
        return "cancelled" if earlier in OPEN else earlier.removeprefix("checkout-")

    @property
    def modified(self) -> datetime:
        return (self.date_modified_gmt or self.date_created_gmt).replace(tzinfo=UTC)

    def is_held(self, now: datetime) -> bool:
        """Return whether the checkout keeps the units from other customers, but in the figure."""
        is_unpaid = self.status == "pending" and self.created_via in ("checkout", "store-api")
        return is_unpaid and now - self.modified < _HOLD

    @property
    def ordered(self) -> datetime:
        """The local time, whose date the orders of earlier files have had."""
        return self.date_created.replace(tzinfo=timezone(self.date_created - self.date_created_gmt))

    @property
    def shipped(self) -> datetime | None:
        """The time of the completion. A reopened order keeps that date, but waits again."""
        if self.date_completed_gmt is None or self.stage in OPEN:
            return None
        return self.date_completed_gmt.replace(tzinfo=UTC)


class _Refund(Struct):
    date_created_gmt: datetime


class _Written(Struct):
    id: int
    stock_quantity: int | float | None = None
    """None if this entry of the batch has failed."""


class _Batch(Struct):
    update: list[_Written]


def checked_url(url: str) -> str:
    """Return a web shop's address without a final slash. The error omits it, as it may leak."""
    with suppress(httpx.InvalidURL):
        if _ADDRESS.fullmatch(url) and not re.search(r"c[ks]_[0-9a-f]{20}", url):
            return str(httpx.URL(url)).rstrip("/")
    raise ConfigError("the web shop's address must be https://HOST[/PATH], without a user or query")


def _credentials(file: Path | None) -> tuple[str, str]:
    text = f"{os.environ.get('WOOCOMMERCE_KEY')} {os.environ.get('WOOCOMMERCE_SECRET')}"
    if file is not None:
        try:
            text = file.read_text("utf-8", errors="replace")
        except OSError as error:  # The path may be the secret itself, given by mistake.
            raise ConfigError(f"cannot read WooCommerce's key file: {error.strerror}") from None
    key = re.search(r"\bck_\w+", text, re.ASCII)
    secret = re.search(r"\bcs_\w+", text, re.ASCII)
    if key is None or secret is None:
        raise ConfigError(
            "WooCommerce's key (ck_...) and secret (cs_...) must be in WOOCOMMERCE_KEY and "
            "WOOCOMMERCE_SECRET, or both in the key file"
        )
    return key[0], secret[0]


class Shop:
    """A connection to a web shop, for `async with`. Requests raise ShopError, and never retry."""

    def __init__(
        self,
        url: str,
        key_file: Path | None = None,
        *,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        """Read the key from the file, or else from the environment. Raises ConfigError."""
        self.url = checked_url(url)
        key, secret = _credentials(key_file)
        token = b64encode(f"{key}:{secret}".encode()).decode().rstrip("=")
        self._secrets = re.compile("|".join(map(re.escape, [token, key, secret])))
        self._http = httpx.AsyncClient(
            base_url=f"{self.url}/wp-json/wc/v3/",
            auth=(key, secret),
            timeout=60,
            transport=transport,
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self._http.aclose()

    def _error(self, path: str, cause: str) -> ShopError:
        cause = " ".join(self._secrets.sub("***", cause).split())[:200]
        return ShopError(
            Message("the web shop's request {path} has failed: {cause}", path=path, cause=cause)
        )

    async def _send[T](
        self, method: str, path: str, kind: type[T], **arguments: Any
    ) -> tuple[T, datetime]:
        """Return the response's content, and the web shop's time."""
        try:
            response = await self._http.request(method, path, **arguments)
        except (httpx.HTTPError, httpx.InvalidURL) as error:
            cause: BaseException = error
            while not str(cause) and cause.__context__:  # On trio, only the innermost has a text.
                cause = cause.__context__
            raise self._error(path, f"{type(error).__name__} {cause}") from None
        if response.has_redirect_location:
            raise self._error(path, f"it redirects to {response.headers['location']}")
        # Some hosts echo the request, and some plugins print a byte order mark.
        body = self._secrets.sub("***", response.text).lstrip("\ufeff")
        if response.status_code != 200:
            failure = self._error(path, f"{response.status_code} {body}")
            failure.retry_after_s = min(_retry_after_s(response.headers), 3600)
            raise failure
        try:
            return json.decode(body, type=kind), _time_of(response.headers.get("date", ""))
        except (DecodeError, ValueError) as error:
            raise self._error(path, f"invalid response: {error}") from None

    async def _list[T: (Order, Product)](
        self, path: str, kind: type[T], after: datetime | None, **params: Any
    ) -> tuple[list[T], datetime]:
        """Return the rows that have changed after a time, and the time of the first page."""
        fields = ",".join(kind.__struct_fields__)
        params |= {"orderby": "id", "order": "asc", "per_page": _PAGE, "_fields": fields}
        if after is not None:  # WordPress would convert a time that has an offset to local time.
            params |= {"modified_after": f"{after.astimezone(UTC):%FT%T}", "dates_are_gmt": True}
        rows: Any = list[kind]  # type: ignore[valid-type]
        page, read_at = await self._send("GET", path, rows, params=params)
        found = list(page)
        while len(page) == _PAGE:
            params["offset"] = params.get("offset", 0) + _PAGE - _PAGE_OVERLAP
            page, _ = await self._send("GET", path, rows, params=params)
            is_repeated = len(page) == _PAGE and page[-1].id <= found[-1].id
            if not page or page[0].id > found[-1].id or is_repeated:
                raise self._error(path, "the list has changed while it was read")
            found += page
        return found, read_at

    async def products(self, after: datetime | None) -> tuple[list[Product], datetime]:
        products, read_at = await self._list("products", Product, after)
        variations, _ = await self._list("variations", Product, after)
        return products + variations, read_at

    async def orders(self, after: datetime, *, is_thorough: bool) -> tuple[list[Order], datetime]:
        """Return the changed orders. Of an order that is listed twice, the last state counts."""
        changed, read_at = await self._list("orders", Order, after)
        if is_thorough:
            # The status "any" lacks the trash, and an edited line may keep its order's date.
            changed += (await self._list("orders", Order, after, status="trash"))[0]
            changed += (await self._list("orders", Order, None, status=",".join(OPEN)))[0]
        return changed, read_at

    async def orders_numbered(self, numbers: Iterable[str]) -> list[Order]:
        """Return these orders in any status. Only a number that is also the id is found."""
        found = []
        for ids in batched(filter(str.isdecimal, numbers), _PAGE // 2, strict=False):
            found += (await self._list("orders", Order, None, include=",".join(ids)))[0]
        return found

    async def refund_times(self, order: int) -> list[datetime]:
        params = {"per_page": _PAGE, "_fields": "date_created_gmt"}
        found, _ = await self._send("GET", f"orders/{order}/refunds", list[_Refund], params=params)
        return [refund.date_created_gmt.replace(tzinfo=UTC) for refund in found]

    async def write(
        self, parent: int, differences: dict[int, int], figures: dict[int, int]
    ) -> dict[int, int | float | None]:
        """Change the stock of products, or of one's variations, and return the new figures."""
        updates = [{"id": key, "inventory_delta": units} for key, units in differences.items()]
        updates += [{"id": key, "stock_quantity": units} for key, units in figures.items()]
        path = f"products/{parent}/variations/batch" if parent else "products/batch"
        batch, _ = await self._send("POST", path, _Batch, json={"update": updates})
        return {entry.id: entry.stock_quantity for entry in batch.update}


def _time_of(header: str) -> datetime:
    return parsedate_to_datetime(header).replace(tzinfo=UTC)


def _retry_after_s(headers: httpx.Headers) -> float:
    value = headers.get("retry-after", "")
    with suppress(ValueError):
        if value.isdecimal():
            return float(value)
        return (_time_of(value) - _time_of(headers.get("date", ""))).total_seconds()
    return 0
