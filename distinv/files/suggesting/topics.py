"""Tell the topic of a heading that names none of distinv's columns."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Literal, TypeAlias

from distinv.files.suggesting.headings import LOTS, matches
from distinv.files.words import HEADING_CHARS, PACKS, heading_of, words_of

Topic: TypeAlias = Literal[
    "place", "money", "other", "reversal", "status", "tracking", "count", "pack", "outflow",
    "quantity", "kind", "",
]  # fmt: skip
"""`other` is anything that cannot change the stock, and the empty string is an unknown topic."""

_PLACES = """location warehouse whse wh store shop branch outlet site depot facility till register
    lager lagerort filiale standort niederlassung geschaft laden magasin entrepot emplacement
    boutique pointdevente lieu almacen bodega ubicacion tienda sucursal sede magazzino ubicazione
    negozio puntovendita deposito magazijn locatie filiaal vestiging winkel armazem loja filial
    magazyn sklep lokalizacja sklad butik varasto storage loc building centro ablageort storeroom
    stockroom showroom godown lagerhalle aussenlager hauptlager betriebsstatte werk plant
    almoxarifado gudang depo raktar prodejna pobocka oddzial myymala toimipiste
    lagerstatte storedat storedin centre center склад магазин 倉庫 店舗 仓库"""
PLACES = words_of(_PLACES)
_AROUND_PLACES = """name code id no nr number stock inventory from to source target destination pos
    retail pickup fulfillment fulfilment ship delivery receiving bezeichnung nummer ziel quell von
    nach nom de du del di nombre codigo nome codice naam nazwa kod s
    description label title origen destino distribution"""
_AROUND = f"(?:{'|'.join(_AROUND_PLACES.split())}){{0,3}}"
_PLACE = re.compile(f"{_AROUND}(?:{'|'.join(_PLACES.split())}){{1,2}}{_AROUND}")

_STEMS: tuple[tuple[Topic, str], ...] = (
    (
        "money",
        """price cost tax taxes taxable vat fee fees discount margin profit revenue rrp msrp uvp
        valuation currency duties postage preis kosten steuer mwst ust rabatt betrag wahrung ek vk
        prix tarif cout_ tva remise montant devise precio coste importe descuento iva moneda
        prezzo sconto importo prijs btw korting bedrag preco cena pris eur usd gbp chf pu ht ttc
        refundamount refundedamount amountrefund""",
    ),
    (
        "other",
        """customer client buyer kunde klant country county province region city zip postal address
        billing email phone account policy returnable marital reorder min max minim maxim mindest
        safety ordered bestellt commandee besteld reserv committed allocated avail verfugbar dispon
        incoming expected erwartet backorder previous opening sollb sollm serial batch lot expir
        problem weight gewicht review page view thread onorder transit lieferbar before after vorher
        nachher soldby soldto origin_ lead_ initial fulfilledby fulfillmentchannel
        fulfilmentchannel days manager returning returnby""",
    ),
    (
        "reversal",
        """cancel storn annul anul void refund retour retur ruckgabe ruckgeg zuruck erstatt
        gutschrift rembours reembols rimbors devol devuelt reso_ resi_ rendu zwrot reject refus
        damag defect defekt faulty_ broken beschadig bruch missing fehlmenge restocked rucksend""",
    ),
    ("status", "status statut state_ etat estado stato zustand stage fulfil outcome result"),
    (
        "tracking",
        """track manage gefuhrt fuhrung suivi gere_ gestion gestisc seguim bijhoud beheer stocked_
        storable stockable stockcontrol inventorycontrol lagerartikel maintainstock
        inventoried""",
    ),
    (
        "count",
        """count_ counts counted recount physical actual found_ stocktake tally istmenge istbestand
        onshelf newstock newqty newquantity neuerbestand nouveaustock ist gezahlt zaehl zahlmenge
        zahlbestand inventur comptage compte_ comptee reel_ reelle conteo recuento contad fisic
        contegg contat rilevat telling geteld spis""",
    ),
    (
        "pack",
        """packsize packqty packquantity casesize caseqty casequantity casepack percase perpack
        perbox percarton multiplier vpe gebinde packungsgrosse colisage""",
    ),
    (
        "outflow",
        """out sold issued abgang ausgang verkauft sortie vendu_ vendue salida uscita uit entnomm
        entnahme withdrawn consumed""",
    ),
    (
        "quantity",
        """qty quantit units pieces menge anzahl qte cantidad qta aantal ilosc accepted shipped
        delivered""",
    ),
    (
        "other",
        """categor kategor catalog group gruppe famil collection department dept class segment tag
        tags brand marke marque marca merk supplier vendor manufactur lieferant hersteller
        fournisseur proveedor fornitore leverancier produ artikel articl articol articul
        descri beschreib bezeichn bez omschrijv libelle designation title titel text colo farbe
        couleur kleur size grosse groesse taille talla taglia maat material style model variant
        option attribut gender season saison poids peso gram length width height depth volume lange
        breite hohe unit uom einheit date datum fecha data time zeit day week month year jahr monat
        quarter age payment zahlart zahlung paiement pago pagamento betaal card shipping versand
        livraison envio spedizione carrier courier transport ship_ condition method channel kanal
        canal source platform priority coupon promo gift language user staff employee cashier
        clerk operator rep salesperson seller mitarbeiter verkaufer bearbeiter benutzer by counter
        land_ pays pais paese stadt ville ciudad plz image bild url handle rating rank active aktiv
        actif activo attivo enabled publish visib featured instock outofstock vorratig enstock
        discontinued shelf bin aisle rack zone area regal fach gang note comment remark driver""",
    ),
    ("money", "amount total value sum summe gesamt wert net netto gross brutto rate_"),
    (
        "kind",
        """type typ tipo art sart nart styp ntyp kind soort rodzaj direction movement bewegung
        mouvement movim mutatie operation action vorgang buchung causale event
        activity belegart""",
    ),
    (
        "other",
        """id no nr num number nummer numero code index seq name nom nombre nome naam ean upc gtin
        barcode isbn asin sku ref reference""",
    ),
)
"""Stems of the words in headings. The first topic that matches is used.

A stem of five or more letters matches anywhere in a heading, one of four letters matches at the
start or end of a word, and a shorter one matches only a whole word. So does one that ends in `_`.
"""

_OTHER = LOTS | words_of(
    "item line lineitem orderline pos position row zeile order invoice b2b soll"
)
"""Words that are harmless on their own, but not in headings such as `Test order`."""

PRICE = re.compile(
    r"(?i)price|preis|prix|preci?o|preço|prezz|prijs|pris\b|cost|kost|coût|valuation|betrag|montant"
    r"|\b(cena|rrp|msrp|uvp|ek|vk|eur|usd|gbp|chf)\b|[€$£]"
)
"""Matches the heading of a price. The values of shelves, versions and dates can look the same."""
ARRIVED = re.compile(r"receiv|deliver|ship|liefer|livr|accept|arriv", re.I)
"""Matches a heading or a status that speaks of goods that came, as opposed to those ordered."""
NEGATION = re.compile(r"\b(no[nt]?|do ?n['’o]?t|nicht|keine?|ohne|sans|sin|niet)\b", re.I)
_LOT_DETAIL = re.compile(r"receiv|eingang|expir|bestbefore|^(rack|aisle|zone|fach|id|line|pos|no)$")
_WORD = re.compile(r"[^\W\d_]+")
_CAMEL = re.compile(r"(?<=[a-z])(?=[A-Z])")


def words_in(heading: str) -> list[str]:
    """Return the normalized words of a heading, also of one like `packSize`, without numbers."""
    spaced = _CAMEL.sub(" ", heading[:HEADING_CHARS])
    return [heading_of(word) for word in _WORD.findall(spaced)]


def names_lot(heading: str) -> bool:
    """Return whether a heading such as `Pallet ID` tells apart the parts of an item's stock."""
    whole_and_first_word = [heading_of(heading), *words_in(heading)[:1]]
    return any(name in LOTS or name in PACKS for name in whole_and_first_word)


def is_lot_detail(heading: str) -> bool:
    """Return whether the parts of one lot may differ under this heading, on the same day.

    Two lines of one lot that differ only in their rack or cost are separate stock, and add up.
    """
    if _LOT_DETAIL.search(heading_of(heading)):
        return True
    # A `Valuation date` suggests that the file lists the same stock on several days.
    return topic_of(heading) == "money" and not re.search("(?i)dat[aeu]|period", heading)


@lru_cache(2_048)
def topic_of(heading: str, only: Topic = "") -> Topic:
    """Return the topic of a heading. With `only`, no other topic takes precedence.

    The topic tells whether a column is safe to ignore: `Price` is, but `Returned` may not be.
    """
    whole = heading_of(heading)
    if only:
        return only if _has_stem(heading, dict(_STEMS)[only]) else ""
    if whole in _OTHER or heading.strip() in ("#", "N°") or matches("reorder_point", heading):
        return "other"
    if any(sign in heading for sign in "€$£"):
        return "money"
    if "zählung" in heading.casefold():  # Without its accent, the word means a payment.
        return "count"
    if _PLACE.fullmatch(whole):
        return "place"
    return _topic_by_stems(heading)


def _topic_by_stems(heading: str) -> Topic:
    """Return the first topic in `_STEMS` that the heading mentions, or else ""."""
    for topic, stems in _STEMS:
        if not _has_stem(heading, stems):
            continue
        if topic == "count" and _counts_other_things(heading):
            return "other"
        return topic
    return ""


def _counts_other_things(heading: str) -> bool:
    """Return whether a heading is like `Image count`. A `Shelf count` does count the stock."""
    leading_words = words_in(heading)[:-1]
    return any(word not in LOTS and topic_of(word) == "other" for word in leading_words)


def _has_stem(heading: str, stems: str) -> bool:
    """Return whether a heading has one of the stems.

    The shorter a stem, the stricter the match, because "out" also occurs in `Route`.
    """
    whole = heading_of(heading)
    spaced = f" {' '.join(words_in(heading))} "
    for stem in stems.split():
        if f" {stem.rstrip('_')} " in spaced:  # Any stem matches as a whole word.
            return True
        if len(stem) == 4 and (f" {stem}" in spaced or f"{stem} " in spaced):
            return True
        if len(stem) > 4 and stem in whole:
            return True
    return False
