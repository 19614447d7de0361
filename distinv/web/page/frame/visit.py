"""One request to the page: its query and form, the visitor who sent it, and the response."""

import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args
from urllib.parse import parse_qsl, urlencode

import anyio
from attrs import Factory, frozen
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from distinv import errors
from distinv._util.collation import natural_key
from distinv.api.backend import backend_of
from distinv.api.history.entered import StocktakeCache
from distinv.api.history.names import PAGE_KEY
from distinv.api.history.stocktake_copies import StocktakeCopies
from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.credentials import Claims
from distinv.http_errors import status_of
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.model import MAIN, TRANSIT, Item, Receipt, datetime_of
from distinv.web.conditions import for_query
from distinv.web.guards import headers_of
from distinv.web.idempotency import KeysInUse
from distinv.web.page.frame.cluster_clock import ClusterClock
from distinv.web.page.frame.error_texts import Explainer
from distinv.web.page.frame.item_names import item_or_substitute, name_of
from distinv.web.page.frame.language import FormError, QuantityQuestioned, choose_language
from distinv.web.page.frame.rendering import checksum_of, render_template
from distinv.web.problems import RequestError

if TYPE_CHECKING:
    from distinv.woocommerce.link import Link

LANGUAGE_COOKIE = "distinv-language"
READ_TIMEOUT_S = 2.0
_RESULTS = ("booked", "undone", "saved", "deleted", "recount", "undated", "superseded", "partial")
_SHOWN_ONCE = (*_RESULTS, "brief")
"""Query parameters that report a form's result. Links do not repeat them."""
_HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'self'; form-action 'self'; frame-ancestors 'none'; "
    "base-uri 'none'",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}


View: TypeAlias = Callable[["Visit"], Awaitable[Response]]
Section: TypeAlias = Literal[
    "stock", "scan", "orders", "incoming", "history", "stocktakes", "files"
]
"""The entries of the navigation bar, in their order."""


@frozen
class PageRoute:
    """An entry of the route table. Each module of views has a `routes()` function."""

    method: Literal["GET", "POST"]
    path: str
    view: View
    section: Section | None = None
    """The entry to highlight in the navigation bar. It links to the section's first GET route."""
    rights: tuple[str, ...] = ("read",)
    """The navigation bar links to this route only if the visitor has one of these rights."""
    reads_body: bool = False
    """Whether the view reads the request body itself. Otherwise, the body is a URL-encoded form."""
    fields_max: int = 40
    """Maximum number of fields in the form."""
    bytes_max: int | None = None
    """Maximum size of the form, if it differs from that of other request bodies."""
    books: bool | Callable[[Mapping[str, str]], bool] = False
    """Whether the form moves or counts goods. If it fails in an outage, it keeps its time."""
    is_repeatable: bool = False
    """Whether the form is safe to send twice, although it has no field `key`."""


@frozen
class Shared:
    """The state that all requests of a process share."""

    stock: LiveStock
    keys: KeysInUse
    routes: Sequence[PageRoute]
    clock: ClusterClock = Factory(ClusterClock)
    counting_lock: anyio.Lock = Factory(anyio.Lock)
    """Keeps this process from changing a stocktake or order between a query and a command."""
    stocktakes: StocktakeCache = Factory(StocktakeCache)
    open_stocktakes: StocktakeCopies = Factory(StocktakeCopies)


class NotModified(Exception):
    """The browser already has the page that a view is about to render."""


def new_key() -> str:
    """Return an idempotency key for a new form."""
    return PAGE_KEY + secrets.token_hex(12)


def _in_order(locations: Iterable[str]) -> list[str]:
    return sorted(locations, key=lambda name: (name != MAIN, natural_key(name)))


class Visit:
    client: InventoryClient
    """The visitor's client, set by `admit`."""

    def __init__(self, request: Request, route: PageRoute, shared: Shared) -> None:
        self.request = request
        self.route = route
        self.shared = shared
        self.stock = shared.stock
        self.clock = shared.clock
        self.headers = headers_of(request.scope)
        query = dict(request.query_params)
        self.workplace = query.pop("workplace", query.get("location", ""))
        """The location at which the visitor books, or "" if none is chosen."""
        self.query = QueryParams(query)
        self.form: Mapping[str, str] = {}
        self.language = choose_language(
            self.query.get("lang") or request.cookies.get(LANGUAGE_COOKIE, ""),
            request.headers.get("accept-language", ""),
        )
        self.admitted = self.signed_in = False
        self.claims: Claims | None = None
        self.version = ""
        """ETag of the rendered page."""
        self.template_values: dict[str, object] = {}
        """Values for whichever template is rendered, including that of an error."""
        self.questioned = ""
        """The quantity that the visitor must confirm."""
        self.offer = ""
        """The question with which a refused form offers to book anyway. See `reporting`."""
        self._problem, self._status = "", 200
        self._received_s = anyio.current_time()

    def admit(self, client: InventoryClient, claims: Claims | None, *, signed_in: bool) -> None:
        self.admitted, self.client, self.claims, self.signed_in = True, client, claims, signed_in

    @property
    def owner(self) -> str:
        """The visitor as the author of queued entries, or "" if nobody has been admitted."""
        if not self.admitted:
            return ""
        return f"credential {self.claims.name}" if self.claims else "anonymous"

    @property
    def web_shop_link(self) -> Link | None:
        """The link that `--woocommerce` runs beside this page."""
        return getattr(self.request.app.state, "web_shop_link", None)

    def now(self) -> datetime:
        """Return the cluster time."""
        return datetime_of(self.clock.now_us())

    def sent_at(self) -> datetime:
        """Return the cluster time at which the request arrived."""
        return self.now() - timedelta(seconds=anyio.current_time() - self._received_s)

    def may(self, right: str, locations: Collection[str | None] = ()) -> bool:
        """Return whether to show forms that need `right` at `locations`. This enforces nothing."""
        if locations and not set(locations).issubset([*self._allowed_locations(), TRANSIT]):
            return False
        return self.claims is None or self.claims.may(right)

    def may_take_returns(self) -> bool:
        """Return whether the visitor may take back sold goods, whichever branch has sold them."""
        return self.may("sell") or self.may("count")

    @property
    def is_partitioned(self) -> bool:
        """Whether this is a partition, or all of them. They have no records or reorder rules."""
        layout = self.stock.copy.items.get(LAYOUT_SKU)
        is_partition = layout is not None and not layout.discontinued
        return is_partition or backend_of(self.client).is_partitioned

    def locations(self) -> list[str]:
        """Return the locations where the visitor may change stock."""
        return _in_order(self._allowed_locations())

    def _allowed_locations(self) -> Collection[str]:
        allowed = self.claims.locations if self.claims else ()
        return allowed or self._named_locations()

    def _named_locations(self) -> Collection[str]:
        """Return the locations that a command can name."""
        return self.stock.copy.locations.keys() - {TRANSIT}

    def all_locations(self) -> list[str]:
        return _in_order(self._named_locations())

    def has_several_locations(self) -> bool:
        return self.stock.is_loaded and len(self._named_locations()) > 1

    @property
    def location(self) -> str:
        """The location shown, or "" for all locations. See `chosen_location`."""
        return self.query.get("location", "")

    def work_at(self, name: str) -> None:
        """Make a location the workplace, and show it."""
        self.workplace = name
        self.query = QueryParams({**self.query, "location": name})

    def booking_location(self) -> str:
        """Return the location that a form proposes, or "" if the form must ask."""
        allowed = self.locations()
        if self.workplace:
            return self.workplace if self.workplace in allowed else ""
        return allowed[0] if len(allowed) == 1 else ""

    def number(self, name: str) -> int:
        """Return a numeric query parameter, or 0 if it is missing or invalid."""
        text = self.query.get(name, "")
        return int(text) if text.isdecimal() and len(text) < 18 else 0

    def item(self, sku: str) -> Item:
        return item_or_substitute(self.stock, sku)

    def name_of(self, sku: str) -> str:
        return name_of(self.stock, sku)

    # --- links --------------------------------------------------------------------------------

    def url(self, path: str, /, **query: object) -> str:
        """Return the URL for a view. It keeps the workplace, whichever `location` it shows."""
        places = {}
        shown = QueryParams(path.partition("?")[2]).get("location")
        if shown is None:
            shown = str(query.setdefault("location", self.location) or "")
            if not shown and self.has_several_locations():
                places["location"] = ""  # Otherwise, the cookie could replace "All locations".
        if shown != self.workplace:
            places["workplace"] = self.workplace
        url = self.plain_url(path, **query)
        if not places:
            return url
        return f"{url}{'&' if '?' in url else '?'}{urlencode(places)}"

    def plain_url(self, path: str, /, **query: object) -> str:
        """Return the URL for a route, with the path prefix. Empty parameters are left out."""
        return f"{self.request.scope.get('root_path', '')}{with_query(path, query)}"

    def asset(self, name: str) -> str:
        """Return a static file's URL, which changes with it so that caches cannot mix releases."""
        return self.plain_url(f"/ui/{name}", v=checksum_of(name))

    def is_page(self, path: str) -> bool:
        return any(route.method == "GET" and route.path == path for route in self.shared.routes)

    def address(self, /, **changes: object) -> str:
        """Return the path and query of this page without the path prefix, as a value for `back`."""
        query = {name: value for name, value in self.query.items() if name not in _SHOWN_ONCE}
        if not self.is_page(self.route.path):
            return with_query("/", changes)
        return with_query(self.route.path, query | changes)

    def here(self, /, **changes: object) -> str:
        """Return the URL of this page with some query parameters changed."""
        return self.url(self.address(**changes))

    def back(self, default: str = "/", **changes: object) -> str:
        """Return the address in the parameter `back` if it belongs to the page, or `default`."""
        address = self.form.get("back") or self.query.get("back", "")
        if not self.is_page(address.partition("?")[0]):
            address = default
        path, _, query = address.partition("?")
        return with_query(path, dict(parse_qsl(query)) | changes)

    def sections(self) -> list[tuple[Section, str]]:
        """Return the entries of the navigation bar, with URLs that show the workplace again."""
        first = {r.section: r for r in reversed(self.shared.routes) if r.method == "GET"}
        return [
            (section, self.url(first[section].path, location=self.workplace or self.location))
            for section in get_args(Section)
            if section in first and any(map(self.may, first[section].rights))
        ]

    # --- forms --------------------------------------------------------------------------------

    def key(self, action: str) -> str:
        """Return the idempotency key for a form.

        A new form gets a new key, and so does a form whose command the inventory rejected. After
        any other error, the form keeps its key so that a retry is safe.
        """
        again = self._status not in (404, 409, 422) and self.form.get("action") == action
        return (again and self.form.get("key")) or new_key()

    def entered(self, action: str, field: str) -> str:
        """Return the value that was submitted in a field of a failed form."""
        return self.form.get(field, "") if self.form.get("action") == action else ""

    # --- responses ----------------------------------------------------------------------------

    def stop_if_unchanged(self, *shown: object) -> None:
        """Compute the page's ETag, and raise NotModified if the browser's copy is still current.

        `shown` is the data that the page displays.
        """
        stock = self.stock
        state = shown, stock.is_current, stock.leader_changes, self.language.code, self.owner
        servers = [(each.node, each.role, each.votes, each.lag) for each in stock.servers]
        content = repr((state, servers, stock.namesakes)).encode()
        self.version = f'W/"{blake2b(content, digest_size=8).hexdigest()}"'
        if not for_query(self.headers).passes_if_none_match(self.version):
            raise NotModified

    def not_modified(self) -> Response:
        return Response(status_code=304, headers={**_HEADERS, "ETag": self.version})

    def fail(self, error: errors.DistinvError | FormError | RequestError) -> None:
        """Record an error. The page then shows the message and uses the error's HTTP status."""
        if isinstance(error, FormError):
            self._problem, self._status = str(error), 400
            self.questioned = error.text if isinstance(error, QuantityQuestioned) else ""
            return
        key = self.form.get("key")
        error = self.shared.keys.checked(key, error)
        if isinstance(error, RequestError):
            _ = self.language
            texts = {
                "busy": _("The server is busy. Try again in a moment."),
                "too_slow": _("The connection was too slow. Send the form again."),
            }
            self._problem = texts.get(error.code) or _.translate(error.detail)
            self._status = error.status
        else:
            self._problem, self._status = self.explain(error), status_of(error)
        if isinstance(error, errors.OutcomeUnknown):
            # Record the form's key here, because a scan is sent under a different, derived key.
            self.shared.keys.may_be_applied(key)
        if self.is_temporary() and self._lacks_time():
            self._date_form()

    def _lacks_time(self) -> bool:
        """Return whether the form is a booking that could have a time, but has none."""
        if self.form.get("arrived_at") or self.form.get("made_at"):
            return False
        if not self.admitted and not self.form:  # The form may not have been read.
            return False
        books = self.route.books
        return books(self.form) if callable(books) else books

    def _date_form(self) -> None:
        """Fill in the time of a form that must be sent again, because goods can move until then."""
        # The field holds whole seconds. Rounding up keeps the form after all earlier bookings.
        time = (self.sent_at() + timedelta(seconds=1)).astimezone()
        local = f"{time:%Y-%m-%dT%H:%M:%S}"
        offset = time.isoformat(timespec="seconds").removeprefix(local)
        self.form = {
            **self.form,
            "arrived_at": local,
            "utc_offset": offset,
            "dated_by_server": "yes",
        }

    def is_temporary(self) -> bool:
        """Return whether the request that failed may succeed if it is repeated."""
        return self._status >= 500

    def may_send_again(self) -> bool:
        if not self.is_temporary() or not self.form:
            return False
        return "key" in self.form or self.route.is_repeatable

    def render(self, template: str, status: int = 0, **values: Any) -> Response:
        if template == "frame/problem":
            self.version = ""
        common = {"visit": self, "_": self.language, "number": self.language.number}
        view = template.rpartition("/")[2]
        values = {
            **common,
            "view": view,
            "problem": self._problem,
            **self.template_values,
            **values,
        }
        html = render_template(template, values)
        tag = {"ETag": self.version} if self.version else {}
        return HTMLResponse(html, status or self._status, _HEADERS | tag)

    def redirect(self, path: str, **query: object) -> Response:
        return RedirectResponse(self.url(path, **query), 303)

    async def booked(self, receipt: Receipt, path: str, **query: object) -> Response:
        """Redirect to a view, which then shows the "Booked" notice and its Undo button."""
        await self.catch_up(receipt.seq)
        return self.redirect(path, **query, booked=receipt.seq)

    async def catch_up(self, seq: int) -> None:
        """Wait briefly until the copy of the stock contains a command."""
        with suppress(errors.Unavailable):
            await self.stock.wait(seq, timeout=READ_TIMEOUT_S)

    def set_cookie(
        self,
        response: Response,
        name: str,
        value: str,
        age_s: int | None,
        *,
        is_for_scripts: bool = False,
    ) -> None:
        """Set a cookie. If `age_s` is None, it lasts until the browser is closed."""
        secure = "https" in (self.request.url.scheme, self.request.headers.get("x-forwarded-proto"))
        response.set_cookie(
            name, value, age_s, path=self.plain_url("/"), secure=secure, httponly=not is_for_scripts
        )

    def explain(self, error: errors.DistinvError) -> str:
        is_scanning = self.route.section == "scan"
        return Explainer(self.language, self.stock, self.claims, is_scanning).explain(error)


def with_query(path: str, query: Mapping[str, object]) -> str:
    given = urlencode({name: value for name, value in query.items() if value})
    return f"{path}{'&' if '?' in path else '?'}{given}" if given else path
