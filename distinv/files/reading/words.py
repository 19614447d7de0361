"""Words in several languages that are recognized in imported files."""

from __future__ import annotations


def words_of(text: str) -> frozenset[str]:
    """Split `text` at whitespace into a set of words."""
    return frozenset(text.split())


MONTHS = words_of(
    """jan janv feb févr fév mar mär mrz mars apr avr abr may mai mag jun juin giu jul juil lug aug
    août ago sep sept set oct okt ott nov dec dez déc dic gen ene"""
)
"""Month names as spreadsheets abbreviate them."""

YES = words_of("yes true ja wahr oui vrai si sí sì verdadero vero 1")
NO = words_of("no false nein falsch non faux falso 0")

FRACTIONAL_UNITS = words_of(
    "kg kgs kilogram kilo g gr gram l lt ltr liter litre litro m meter metre metro lb lbs"
)
"""Units in which fractional quantities are common."""

PIECES = words_of(
    """pcs pc piece pieces x ea each unit units count nos no c62 stk stck st stück stueck pièces
    pièce pce pz pza ud uds szt stuks styck ks db qty"""
)
"""Units that simply mean "pieces"."""

PACKS = words_of(
    """box boxes carton cartons ctn case cases pack packs pallet dozen doz pair pairs set bundle
    karton kartons kiste kisten palette paletten packung vpe dutzend paar boîte paquet caja"""
)
"""Packaging units that contain an unknown number of pieces."""

TOTALS = frozenset(
    (
        *("total", "totals", "grand total", "subtotal", "sub total", "sum", "total général"),
        *("summe", "gesamt", "gesamtsumme", "zwischensumme", "insgesamt", "somme", "sous-total"),
        *("totale", "suma", "totaal", "razem", "soma", "subtotale", "totalt", "gesamtbestand"),
    )
)

STOCKLESS = words_of(
    """service services noninventory nonstock nonstocked nottracked untracked unlimited digital
    virtual download dienstleistung servicio servizio dienst prestation usluga"""
)
"""Types of products whose stock is not tracked, without accents."""
