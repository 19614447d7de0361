"""Words that files hold, in the languages of their writers."""

from __future__ import annotations


def words_of(text: str) -> frozenset[str]:
    """Words with white space between them."""
    return frozenset(text.split())


MONTHS = words_of(
    """jan janv feb févr fév mar mär mrz mars apr avr abr may mai mag jun juin giu jul juil lug aug
    août ago sep sept set oct okt ott nov dec dez déc dic gen ene"""
)
"""As spreadsheets shorten them."""

YES = words_of("yes true ja wahr oui vrai si sí sì verdadero vero 1")
NO = words_of("no false nein falsch non faux falso 0")

WEIGHED = words_of(
    "kg kgs kilogram kilo g gr gram l lt ltr liter litre litro m meter metre metro lb lbs"
)
"""Units of which there may be a part."""

CANCELLED = words_of("cancel storn annul anul avbr makul zrus geannul void")
UNDECIDED = words_of("refund failed draft quote offer angebot entwurf")
"""How the status of an order begins, without accents, that was called off, or may not be a sale."""

PIECES = words_of(
    """pcs pc piece pieces x ea each unit units count nos no c62 stk stck st stück stueck pièces
    pièce pce pz pza ud uds szt stuks styck ks db qty"""
)
"""Units that are none."""

PACKS = words_of(
    """box boxes carton cartons ctn case cases pack packs pallet dozen doz pair pairs set bundle
    karton kartons kiste kisten palette paletten packung vpe dutzend paar boîte paquet caja"""
)
"""Units of which nobody can see how many pieces they are."""

TOTALS = frozenset(
    (
        *("total", "totals", "grand total", "subtotal", "sub total", "sum", "total général"),
        *("summe", "gesamt", "gesamtsumme", "zwischensumme", "insgesamt", "somme", "sous-total"),
        *("totale", "suma", "totaal", "razem", "soma", "subtotale", "totalt", "gesamtbestand"),
    )
)
