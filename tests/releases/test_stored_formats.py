"""The stored formats that release 0.5 added or extended. Never edit a sample: add another.

A round trip cannot notice a change that affects both the writer and the reader.
"""

import tomllib
from pathlib import Path

import msgspec

from distinv import InventoryStore
from distinv._util.disk.paths import config_folder
from distinv.credentials.claims import Claims
from distinv.inventory.database import opening
from distinv.inventory.database.contents import StoreState
from distinv.inventory.ledger.landmark_index import LANDMARK_KINDS, landmark_text
from distinv.layout import Layout
from distinv.web.page.uploads.upload_layouts import layouts_of

STATE_OF_SCHEMA_7 = """
index ballot hash time_us seq keys digest_sum voters_index voters_ballot voters keys_recorded_from
protocol limits keys_forgotten_to revoked skipped_ranges dropped_keys indexed_after keys_expired_us
horizon archived_before plugins chosen_limits summaries open_rows last_row history_digest salvage
repeated_commits landmarks_after inheritance_missing_from
"""

LAYOUT_OF_0_5 = """
kind = "set"
format = "xlsx"
decimal = ","
sheet = "Week 1"
negative_stock = "zero"
titles = { "North" = "main" }
other_sheets = ["Week 2"]
free_text = ["Town"]
decided = ["sheet"]

[columns]
"Item no." = "sku"
"Stock" = "on_hand"
"Town" = "ignore"
"Date" = "ignore"

[times]
"Date" = "ignore"

[guessed]
decimal = "."
"columns.Item no." = "sku"
"""

LAYOUT_WITH_FREE_TEXT = """
kind = "set"
format = "csv"
free_text = ["Town"]

[columns]
"Item no." = "sku"
"Stock" = "on_hand"
"Town" = "ignore"
"""


def test_state_row_keeps_the_field_positions_of_schema_7() -> None:
    released = tuple(STATE_OF_SCHEMA_7.split())
    assert StoreState.__struct_fields__[: len(released)] == released


def test_landmarks_are_indexed_as_in_schema_7() -> None:
    assert landmark_text("main") == "\0\0main"
    assert sorted(LANDMARK_KINDS) == [4, 18, 20, 30]


def test_inherited_references_are_indexed_as_in_schema_7() -> None:
    with InventoryStore() as store:
        store.put_item("MUG")
        store.reverse(store.receive({"MUG": 1}, reference="PO"))
        rows = list(store.machine._database.ledger_references.scan())
    assert rows == [(b"\0\0PO", 3), (b"\0\1" + bytes(7) + b"\3PO", 3)]


def test_staged_balances_are_stored_as_in_schema_7() -> None:
    key = opening.balance_key("items", "MUG")
    staged = opening._Staged(reads_left=1, writes_left=2, unread=[key], bodies={key: None})
    stored_key = ("items", b"\xa3MUG")
    stored = msgspec.msgpack.encode([1, 2, [stored_key], {stored_key: None}])
    assert msgspec.msgpack.encode(staged) == stored
    assert opening._STAGE_KEY == ("", b"")


def test_layout_of_0_5_keeps_its_settings_decisions_and_guesses() -> None:
    layout = Layout.from_toml(LAYOUT_OF_0_5)
    settings = tomllib.loads(LAYOUT_OF_0_5)
    del settings["free_text"]  # It had no effect.
    assert tomllib.loads(layout.to_toml()) == settings
    assert set(filter(layout.is_decision, layout.entries())) == {"sheet", "decimal"}
    assert set(filter(layout.is_guess, layout.entries())) == {"columns.Item no."}


def test_saved_layout_with_free_text_still_imports_a_file(tmp_path: Path) -> None:
    layout = tmp_path / "layout.toml"
    layout.write_text(LAYOUT_WITH_FREE_TEXT)
    stock_list = tmp_path / "stock.csv"
    stock_list.write_text("Item no.,Stock,Town\nMUG,5,Leeds\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        store.import_file(stock_list, kind="set", layout=layout)
        assert store.level("MUG").on_hand == 5


def test_page_looks_for_layouts_in_the_folders_of_0_5() -> None:
    page = config_folder() / "layouts" / "page"
    clerk = Claims("Zoë", rights=1, locations=("north", "main"))
    assert layouts_of(clerk).folder == page / "c4ff3bfd61ca92f6fcea783e89c0c3eb"
    assert layouts_of(None).folder == page / "cluster-key"
