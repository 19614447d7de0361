"""The importer's vocabulary, and how its words are found."""

import pytest

from distinv.files.words import Words, vocabulary


@pytest.mark.parametrize("meaning", vocabulary())
def test_meaning_has_words_in_every_language(meaning):
    languages = set().union(*vocabulary().values()) - {"other"}
    missing = [language for language in languages if not vocabulary()[meaning].get(language)]
    assert not missing, f"words.toml: add {missing} to [{meaning}]"


def test_only_a_star_lets_a_word_be_part_of_another():
    words = Words(("out", "*preis", "back order"))
    assert all(map(words.occurs_in, ["qtyOut", "OUT2", "Einkaufspreis (€)", "On backorder"]))
    assert not any(map(words.occurs_in, ["Route", "Outlet", "Preisliste"]))
