"""A link's two files. The owner writes `Decisions`, and the running link writes `Status`.

Each file has one writer, so that a round cannot overwrite an answer from another process.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from pathlib import Path
from typing import Any

from msgspec import DecodeError, Struct, json

from distinv._util.disk.durable import FileDurability, replacement
from distinv._util.disk.paths import state_folder
from distinv.errors import ConfigError

STOPPED_AFTER = timedelta(minutes=5)
DEFAULT_SOURCE = "woocommerce"
"""A source keeps the web shop's numbers apart from those of the tills."""
NO_SOURCE = "none"


class Confirmation(Struct, frozen=True):
    """The settings of a preview. They hold only for the cluster with this id."""

    cluster: str
    cluster_id: int
    url: str
    source: str
    location: str
    """The location of the orders and the figures. "" books at `main`, and sends all stock."""
    start: datetime
    """distinv's stock already lacks the orders that were completed before this time."""


class Decisions(Struct):
    """The saved file of a confirmed link."""

    confirmation: Confirmation
    confirmed_at: datetime
    answers: dict[str, dict[str, Any]] = {}
    """The options for the importer, by `OpenQuestion.topic`."""
    accepted: list[int] = []
    """The ids of the products that may go off sale, in the first round after `accepted_at`."""
    accepted_at: datetime | None = None


class Choice(Struct, frozen=True):
    label: str
    options: dict[str, Any]


class OpenQuestion(Struct, frozen=True):
    """The reason why an order is not booked. Its items can only fall until it is answered."""

    id: str
    topic: str
    """The state of one order that an answer covers, or "" if it covers all orders."""
    order: str
    text: str
    answers: list[Choice]


class ProductName(Struct, frozen=True):
    id: int
    sku: str
    name: str


class Status(Struct):
    """The link's report, and its progress. Losing it only makes the link reread more orders."""

    awaits_confirmation: bool = True
    is_restored: bool = False
    """Whether the cluster is no longer the confirmed one, so that it needs a new preview."""
    last_good_round: datetime | None = None
    problem: str = ""
    questions: list[OpenQuestion] = []
    sell_out: list[ProductName] = []
    """The products that stay on sale until the owner accepts that they all sell out."""
    left_out: dict[str, list[ProductName]] = {}
    """The products that keep their figures, by `Omission`, or under "refused"."""
    stranded: list[str] = []
    """The orders that wait in distinv, but that the web shop does not list as open."""
    confirmed_at: datetime | None = None
    """The confirmation to which all of this belongs."""
    reread_from: datetime | None = None
    """The web shop's time up to which every change of an order is booked."""
    used_acceptance: datetime | None = None


def default_folder() -> Path:
    return state_folder() / "woocommerce"


class LinkFiles:
    """The files of one link. The methods raise OSError, or ConfigError for a damaged file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._status_path = path.with_suffix(".status")

    @classmethod
    def of(cls, folder: Path, cluster: str, url: str) -> LinkFiles:
        name = sha256(f"{cluster} {url}".encode()).hexdigest()[:16]
        return cls(folder / f"woocommerce-{name}.json")

    def decisions(self) -> Decisions | None:
        try:
            return json.decode(self.path.read_bytes(), type=Decisions)
        except FileNotFoundError:
            return None
        except DecodeError:
            raise ConfigError(f"{self.path} is damaged; delete it, and confirm again") from None

    def status(self, known: Status | None = None) -> Status:
        """Return the known or the saved status, unless it belongs to an earlier confirmation."""
        decisions = self.decisions()
        confirmed_at = decisions.confirmed_at if decisions else None
        with suppress(FileNotFoundError, DecodeError):
            status = known or json.decode(self._status_path.read_bytes(), type=Status)
            if status.confirmed_at == confirmed_at:
                return status
        return Status(awaits_confirmation=decisions is None, confirmed_at=confirmed_at)

    def save(self, value: Decisions | Status) -> None:
        is_status = isinstance(value, Status)
        path = self._status_path if is_status else self.path
        path.parent.mkdir(parents=True, exist_ok=True)
        with replacement(path, FileDurability.NONE if is_status else FileDurability.FULL) as new:
            new.write_bytes(json.encode(value, enc_hook=str))

    def end(self) -> None:
        """Forget the link. If it is running, it becomes idle."""
        self.path.unlink(missing_ok=True)
        self._status_path.unlink(missing_ok=True)


def troubles(
    cluster: str, cluster_id: int, folders: Iterable[Path], now: datetime | None = None
) -> list[tuple[str, str]]:
    """Return a stable key and a text for each trouble of a cluster's confirmed links.

    The name finds the links, because a restore changes the id. Pass 0 if the id is unknown.
    """
    found = {}
    for path in sorted({path for folder in folders for path in folder.glob("woocommerce-*.json")}):
        try:
            for kind, text in _troubles(LinkFiles(path), cluster, cluster_id, now):
                found[f"{path.stem}:{kind}"] = text
        except (OSError, ConfigError) as error:
            found[f"{path.stem}:stopped"] = f"A link to WooCommerce cannot run: {error}"
    return list(found.items())


def _troubles(
    files: LinkFiles, cluster: str, cluster_id: int, now: datetime | None
) -> Iterator[tuple[str, str]]:
    decisions = files.decisions()
    if decisions is None or decisions.confirmation.cluster != cluster:
        return
    link = f"The link to {decisions.confirmation.url}"
    status = files.status()
    if status.is_restored or cluster_id not in (0, decisions.confirmation.cluster_id):
        yield "restored", f"{link} needs a new preview, because the cluster was restored."
        return
    last = status.last_good_round or decisions.confirmed_at
    if (now or datetime.now(UTC)) - last > STOPPED_AFTER:
        yield "stopped", f"{link} has not worked since {last:%F %R} UTC. {status.problem}".strip()
    if status.questions:
        yield "asks", f"{link} needs an answer: {status.questions[0].text}"
    if status.sell_out:
        yield "sell-out", f"{link} waits until you accept {len(status.sell_out)} sold-out products."
