"""The importer's vocabulary, and how its words are found."""

import re
import shutil
import subprocess
import sys
from itertools import combinations
from pathlib import Path
from typing import get_args

import pytest

import distinv
from distinv.files.reading.layouts.topics import Subject
from distinv.files.words import MONTH_NAMES, Words, status_key, vocabulary, words_for
from distinv.layout import Meaning

PACKAGE = Path(distinv.__file__).parent
WORDS_FILE = "files/words.toml"
STATUSES = [f"status_{meaning}" for meaning in get_args(Meaning)]


def missing_languages(tables):
    languages = set().union(*tables.values()) - {"other"}
    missing = {}
    for meaning, table in tables.items():
        if not meaning.startswith("fixed_") and languages - set(table):
            missing[meaning] = languages - set(table)
    return missing


def is_well_formed(entries):
    """Reject an empty entry, a star within a word, and a line that lacks its last comma."""
    if not isinstance(entries, str):
        return False
    return all(re.fullmatch(r"\*?[^*\n;|]+\*?", entry.strip()) for entry in entries.split(","))


def test_every_meaning_has_words_in_every_language():
    assert missing_languages(vocabulary()) == {}


def test_missing_language_is_found():
    tables = {"yes": {"en": "yes", "fi": "kyllä", "other": "1"}, "no": {"en": "no"}}
    assert missing_languages(tables) == {"no": {"fi"}}


def test_every_entry_is_well_formed():
    for meaning, table in vocabulary().items():
        for language, entries in table.items():
            assert is_well_formed(entries), f"{meaning}.{language}"


@pytest.mark.parametrize("entries", ["", "in,", "in,, out", "*", "i*n", "in\n out", ["in"]])
def test_malformed_entry_is_found(entries):
    assert not is_well_formed(entries)


def test_every_meaning_is_used():
    source = "".join(path.read_text("utf-8") for path in PACKAGE.glob("files/**/*.py"))
    quoted = re.findall(r"""["'](\w+)["']""", source)
    subjects = [f"topic_{subject}" for subject in get_args(Subject)]
    assert set(vocabulary()) - {*quoted, *subjects, *STATUSES, *MONTH_NAMES} == set()


@pytest.mark.parametrize(
    "meanings", [STATUSES, MONTH_NAMES, ["direction_in", "direction_out"], ["cell_yes", "cell_no"]]
)
def test_no_word_has_contradictory_meanings(meanings):
    for one, other in combinations(meanings, 2):
        assert words_for(one).keys & words_for(other).keys == set()


def test_every_status_is_found_as_it_is_spelled():
    for spelling in words_for(*STATUSES).spellings:
        assert status_key(spelling) in Words((spelling,)).keys


def test_polish_l_matches_with_and_without_its_stroke():
    assert all(map(Words(("usługa",)).matches, ["USŁUGA", "usluga"]))


@pytest.mark.slow
def test_language_is_added_by_editing_only_the_data_file(tmp_path):
    copy = shutil.copytree(PACKAGE, tmp_path / "distinv")
    text = (copy / WORDS_FILE).read_text("utf-8")
    finnish = {"heading_item_number": "tuotenumero", "heading_quantity": "määrä"}
    for meaning, word in finnish.items():
        text = text.replace(f"[{meaning}]", f'[{meaning}]\nfi = "{word}"')
    (copy / WORDS_FILE).write_text(text, "utf-8")
    (tmp_path / "stock.csv").write_text("Määrä,Tuotenumero\n7,MUG\n", "utf-8")
    program = """if True:
        import distinv
        with distinv.InventoryStore() as store:
            store.import_file("stock.csv", kind="set")
            assert store.level("MUG").on_hand == 7
    """
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)


def test_only_a_star_lets_a_word_be_part_of_another():
    words = Words(("out", "*preis", "back order"))
    assert all(map(words.occurs_in, ["qtyOut", "OUT2", "Einkaufspreis (€)", "On backorder"]))
    assert not any(map(words.occurs_in, ["Route", "Outlet", "Preisliste"]))
