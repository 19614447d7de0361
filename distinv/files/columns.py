"""Which column of a file means what: by its heading, in the words of shops and their systems."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache

from attrs import Factory, evolve, frozen

from distinv.errors import InvalidRequest
from distinv.files.systems import SYSTEMS, System
from distinv.files.words import PIECES, words_of

# --- headings ---------------------------------------------------------------------------------

_OTHER = re.compile(r"[\W_]+")
_HEADING_CHARS = 500
"""Only this prefix of a heading is interpreted, which bounds the work and the caches."""


def heading_of(cell: object) -> str:
    """`On hand`, `on_hand` and `ON-HAND:` are one heading."""
    return _normalized(str(cell)[:_HEADING_CHARS])


@lru_cache(2_048)
def _normalized(text: str) -> str:
    if not text.isascii():
        text = unicodedata.normalize("NFKD", text)
        text = "".join([char for char in text if not unicodedata.combining(char)])
    return _OTHER.sub("", text.casefold())


_ASIDE = re.compile(r"[(\[]\s*([^\W\d_]+)\.?\s*[)\]]")


def _short(cell: object) -> str:
    """`Qty (pcs)` without what says nothing. `Qty (boxes)` or `Stock (min)` is something else."""
    text = str(cell)[:_HEADING_CHARS].casefold()
    if "(" not in text and "[" not in text:
        return heading_of(text)
    return heading_of(_ASIDE.sub(lambda found: "" if found[1] in PIECES else found[0], text))


KNOWN: dict[str, Sequence[str]] = {
    "sku": (
        "sku skucode itemsku productsku variantsku sellersku customsku",
        """itemcode itemno itemnumber itemnr articlecode articleno articlenumber articlenr
        productcode productno productnumber partno partnumber partcode stockcode materialnumber
        materialno internalreference defaultcode artikelnummer artikelnr artikelno artnr
        artikelcode artikelkod materialnummer codearticle codeproduit refarticle refproduit
        referencearticle referenceproduit codigo codigoarticulo codigoproducto codigodearticulo
        codice codicearticolo codiceprodotto kodproduktu kodtowaru indeks""",
        "code artikel article articulo articolo reference ref referencia riferimento kod",
        """ean ean13 eancode gtin gtin13 upc upccode barcode strichcode codebarres
        codigodebarras codiceabarre streepjescode kodkreskowy isbn""",
        "item itemid productid artikelid",
    ),
    "quantity": (
        """quantity qty quantityreceived receivedquantity qtyreceived receivedqty received
        quantitydelivered deliveredquantity qtydelivered delivered quantityshipped
        qtyshipped units pieces pcs menge anzahl stuck stuckzahl stueck stueckzahl stk
        gelieferteremenge geliefert liefermenge quantite qte qtelivree quantitelivree
        cantidad cant unidades quantita qta aantal hoeveelheid quantidade qtd ilosc antal
        change difference delta adjustment differenz ecart diferencia differenza verschil""",
    ),
    "on_hand": (
        """onhand qtyonhand quantityonhand onhandqty onhandquantity stockonhand soh counted
        countedqty countedquantity quantitycounted gezahlt gezaehlt istbestand compte
        contado contato geteld""",
        """stock stocklevel instockquantity stockquantity quantityinstock qtyinstock stockqty
        currentstock actualstock inventory inventorylevel inventoryquantity inventoryqty
        bestand lagerbestand warenbestand aktuellerbestand stockactuel quantiteenstock
        enstock existencias existencia stockactual giacenza esistenza voorraad estoque stan
        stanmagazynowy lagersaldo lagerantal""",
    ),
    "location": (
        """location locationname stocklocation warehouse warehousename store storename branch
        outlet site shop depot lager lagerort lagerplatz filiale standort ort magasin
        entrepot emplacement almacen ubicacion tienda sucursal magazzino ubicazione negozio
        deposito magazijn locatie filiaal winkel armazem localizacao loja magazyn sklep""",
    ),
    "reference": (
        """reference order orderno ordernumber ordernr orderid ordername po pono ponumber
        purchaseorder deliverynote deliverynoteno document documentno documentnumber invoice
        invoiceno invoicenumber receipt receiptno bestellung bestellnr auftrag
        auftragsnummer auftragsnr lieferschein lieferscheinnummer lieferscheinnr beleg
        belegnummer belegnr rechnungsnummer commande numerocommande nocommande bonlivraison
        pedido numeropedido albaran ordine numeroordine bestelnummer zamowienie""",
    ),
    "reason": ("reason grund raison motif motivo reden",),
    "note": (
        """note notes comment comments remark remarks bemerkung bemerkungen kommentar notiz
        commentaire remarque nota notas comentario commento opmerking uwagi""",
    ),
    "name": (
        """name itemname productname articlename title artikelname bezeichnung
        artikelbezeichnung produktname nom libelle designation nomproduit nombre
        denominazione nomeprodotto naam nome nazwa benamning""",
        """description itemdescription productdescription beschreibung artikelbeschreibung
        descripcion descrizione omschrijving descricao opis""",
    ),
    "unit": (
        """unit uom unitofmeasure stockuom einheit mengeneinheit unite unitedemesure unidad
        unidaddemedida unita unitadimisura eenheid unidade jednostka""",
    ),
    "status": ("status orderstatus financialstatus bestellstatus etat statut estado stato",),
    "cancelled": ("cancelledat canceledat storniertam",),
    "scale": ("scale",),
    "attributes": ("attributes",),
    "discontinued": ("discontinued",),
}
"""The headings that are known for each column, in groups: one of an earlier group is preferred, two
of one group are a question."""

_GROUPS = {column: [words_of(group) for group in groups] for column, groups in KNOWN.items()}

_NO_LOCATION = words_of(
    """id price cost vat tax total sum value amount category brand supplier vendor manufacturer
    weight grams size colour color type status active ordered min max reorderpoint image url handle
    tags date updated created bin shelf season variant option margin rrp msrp discount preis ekpreis
    vkpreis einkaufspreis verkaufspreis mwst summe gesamt wert kategorie marke lieferant gewicht
    farbe grosse prix cout categorie marque fournisseur poids precio coste categoria marca proveedor
    prezzo costo fornitore prijs merk leverancier"""
)
"""What else stands beside a code, when every location has a column of its own."""

BESIDE_SCANS = words_of(
    """time date datetime timestamp zeit datum uhrzeit heure fecha hora data ora shelf regal user
    device scanner id no nr number type symbology"""
)
"""What a scanner writes beside a code. None of it is a quantity."""

_LOTS = words_of(
    """lot lots lotno lotnumber lotserialnumber batch batchno batchnumber serial serialnumber charge
    chargennummer bin binname binlocation lagerplatz regal shelf expirydate mhd"""
)
"""Where there are several lines for one level, and each is a part of it."""

_SAID_OTHERWISE = frozenset().union(
    *[group for column, groups in _GROUPS.items() if column != "location" for group in groups]
)


# --- what was found ---------------------------------------------------------------------------


@frozen
class Wanted:
    """What a kind of file needs to say, and may."""

    needed: tuple[str, ...]
    allowed: tuple[str, ...]
    says: str
    """`stock` (also for items), `orders`, or `changes`."""

    @property
    def amount(self) -> str:
        """The column with the number of units; empty when there is none."""
        return next((name for name in ("quantity", "on_hand") if name in self.needed), "")

    @property
    def all(self) -> tuple[str, ...]:
        return *self.needed, *self.allowed


@frozen
class Columns:
    """Where in a row stands what. The numbers count cells from 0."""

    cells: Mapping[str, tuple[int, ...]] = Factory(dict)
    """By column; the first cell with a value counts."""
    by_location: Mapping[str, tuple[int, ...]] = Factory(dict)
    """By location, when each has its own."""
    unused: tuple[int, ...] = ()
    system: System | None = None
    other_codes: str = ""
    """The heading of another column that may be the code."""
    has_lots: bool = False
    """Lines about one level are parts of it."""
    guesses_locations: bool = False
    """The heading of its locations may be that of shelves."""

    def serves(self, wanted: Wanted) -> bool:
        found = set(self.cells) | ({"on_hand"} if self.by_location else set())
        return found >= set(wanted.needed)


def find_columns(
    headings: Sequence[object],
    wanted: Wanted,
    given: Mapping[str, str],
    locations: Sequence[str],
    *,
    create: bool,
) -> Columns:
    """What the headings of a table mean. `given` comes first: what the user has said of them.

    Raises InvalidRequest when two may mean the same, or when one may be a location or not.
    """
    known = [heading_of(each) for each in headings]
    said = _said(headings, wanted, given)
    system = None if said else _system_of(known, wanted)
    if system is not None:
        return _of_system(headings, wanted, system, locations)
    free = [at for at in range(len(headings)) if at not in said and known[at]]
    cells = {
        column: tuple([at for at, meaning in said.items() if meaning == column])
        for column in dict.fromkeys(said.values())
        if column and "@" not in column
    }
    places = {at: meaning.partition("@")[2] for at, meaning in said.items() if "@" in meaning}
    if len(set(places.values())) < len(places) or (places and "on_hand" in said.values()):
        raise InvalidRequest(
            "two columns are given for the stock of one location: give each location one column."
        )
    by_location: dict[str, tuple[int, ...]] = {name: (at,) for at, name in places.items()}
    if "on_hand" in wanted.needed and not by_location and "on_hand" not in cells:
        by_location = _locations(headings, free, locations, create=create)
    taken = set(by_location.values())
    free = [at for at in free if (at,) not in taken]
    for column in wanted.all:
        if column in cells or (by_location and column in ("on_hand", "location")):
            continue
        at = _find(column, headings, free)
        if column == "on_hand" and at is None:
            at = _find("quantity", headings, free)
        if at is not None:
            cells[column] = (at,)
            free.remove(at)
    columns = Columns(cells, by_location, _rest(headings, cells, by_location, said))
    if "sku" in cells and cells["sku"][0] not in said and known[cells["sku"][0]] != "sku":
        rival = next((at for at in free if _is("sku", headings[at])), None)
        columns = evolve(columns, other_codes="" if rival is None else str(headings[rival]))
    place = cells.get("location")
    guessed = place is not None and place[0] not in said and known[place[0]] != "location"
    return evolve(columns, guesses_locations=guessed, has_lots=bool(_LOTS.intersection(known)))


def _is(column: str, heading: object) -> bool:
    return any(heading_of(heading) in group for group in _GROUPS[column])


def _rest(
    headings: Sequence[object],
    cells: Mapping[str, tuple[int, ...]],
    by_location: Mapping[str, tuple[int, ...]],
    said: Iterable[int] = (),
) -> tuple[int, ...]:
    used = {at for ats in (*cells.values(), *by_location.values()) for at in ats} | set(said)
    return tuple([at for at in range(len(headings)) if at not in used])


def _said(headings: Sequence[object], wanted: Wanted, given: Mapping[str, str]) -> dict[int, str]:
    """What the user has said of the cells. Raises InvalidRequest."""
    said: dict[int, str] = {}
    for heading, meaning in given.items():
        exact = [at for at, each in enumerate(headings) if str(each).strip() == heading.strip()]
        alike = [at for at, each in enumerate(headings) if heading_of(each) == heading_of(heading)]
        if not (exact or alike):
            continue  # this may be a title: see `Table`, which tells when it is in no heading
        column, _, place = meaning.partition("@")
        if column not in ("", *wanted.all) or (place and column != "on_hand"):
            names = ", ".join(wanted.all)
            raise InvalidRequest(f"There is no column {meaning!r:.60}: there may be {names}.")
        said[(exact or alike)[0]] = meaning
    return said


def _find(column: str, headings: Sequence[object], free: Iterable[int]) -> int | None:
    """The cell that stands for a column. Raises InvalidRequest when two may."""
    exact = [at for at in free if str(headings[at]).strip().lower() == column]
    if len(exact) > 1:
        raise InvalidRequest(f"the column {column!r} is there twice: rename or remove one.")
    if column == "reference" and not exact:
        free = [at for at in free if heading_of(headings[at]) != "reference"]
    if column in ("quantity", "on_hand"):  # "In stock?" is answered with yes or no
        free = [at for at in free if not str(headings[at]).rstrip().endswith("?")]
    for group in _GROUPS[column]:
        names = [at for at in free if {heading_of(headings[at]), _short(headings[at])} & group]
        rivals = [at for at in names if at not in exact]
        if exact and not (rivals and column in ("quantity", "on_hand")):
            return exact[0]
        if len(names) > 1:
            one, other = (str(headings[at]) for at in names[:2])
            raise InvalidRequest(
                f"both {one!r:.60} and {other!r:.60} may be the {column}: say which one, "
                f"columns={{{one!r}: {column!r}}} (--map {one + '=' + column!r})."
            )
        if names:
            return names[0]
    return exact[0] if exact else None


def _locations(
    headings: Sequence[object], free: Sequence[int], locations: Sequence[str], *, create: bool
) -> dict[str, tuple[int, ...]]:
    """One column a location, when the names of some are known; a sum beside them is not needed.

    Raises InvalidRequest when others may be locations, too.
    """
    known = _by_heading(locations)
    names = {at: heading_of(headings[at]) for at in free if headings[at] not in KNOWN}
    found = {at: known[name] for at, name in names.items() if name in known}
    amounts = [
        at for at in free if any(_is(name, headings[at]) for name in ("on_hand", "quantity"))
    ]
    if amounts and len(found) == 1:
        (at,) = found
        if _is("location", headings[at]):  # "Shop" says where something is, as "Location" does
            return {}
        one, other = str(headings[at]), str(headings[amounts[0]])
        raise InvalidRequest(
            f"{one!r:.60} is a location, and {other!r:.60} may be what is there, or a sum: say "
            f"what it is, columns={{{other!r}: ''}} (--map {other + '='!r}) for nothing."
        )
    if not found:
        return {}
    new = {
        at: str(headings[at]).strip()
        for at in names
        if at not in found and names[at] not in _NO_LOCATION and names[at] not in _SAID_OTHERWISE
    }
    if new and not create:
        listed = ", ".join([repr(name) for name in new.values()])
        name = next(iter(new.values()))
        raise InvalidRequest(
            f"{listed:.200} may be locations, as {next(iter(found.values()))!r} is one, but there "
            "are none of these names: create them first, or say that a column is something else, "
            f"columns={{{name!r}: ''}} (--map {name + '='!r})."
        )
    return {name: (at,) for at, name in (found | new).items()}


def _by_heading(locations: Iterable[str]) -> dict[str, str]:
    return {heading_of(name): name for name in locations}


# --- systems ----------------------------------------------------------------------------------


def _system_of(known: Sequence[str], wanted: Wanted) -> System | None:
    if wanted.says == "changes":
        return None
    for system in SYSTEMS:
        if system.signs <= set(known) and (system.says == "orders") == (wanted.says == "orders"):
            return system
    return None


def other_use(headings: Sequence[object], wanted: Wanted) -> str:
    """What a system's export is good for, when it is not for this; or nothing."""
    known = {heading_of(each) for each in headings}
    for system in SYSTEMS:
        if system.signs <= known and system.says != wanted.says:
            kind = "set" if system.says == "stock" else "orders"
            return f" This is {system.name}: import it with kind={kind!r} (--kind {kind})."
    return ""


def _of_system(
    headings: Sequence[object], wanted: Wanted, system: System, locations: Sequence[str]
) -> Columns:
    known = [heading_of(each) for each in headings]
    cells = {}
    for column, names in system.columns.items():
        ats = tuple([known.index(name) for name in names if name in known])
        if ats and (column in wanted.all or column == "unit"):
            cells[column] = ats
    if system.left_out:
        cells["type"] = tuple([at for at, name in enumerate(known) if name.endswith("type")][:1])
    by_location: dict[str, tuple[int, ...]] = {}
    if "on_hand" in wanted.needed:
        existing = _by_heading(locations)
        for start in system.by_location:
            for at, name in enumerate(known):
                if name.startswith(start) and name != start:
                    place = existing.get(name[len(start) :]) or _behind(start, str(headings[at]))
                    by_location[place] = (*by_location.get(place, ()), at)
    unused = _rest(headings, cells, by_location)
    return Columns(cells, by_location, unused, system, has_lots=system.has_lots)


def _behind(start: str, heading: str) -> str:
    """The rest of a heading, as it is written: `Harbour` of `inventory_Harbour`."""
    for at in range(min(len(heading), _HEADING_CHARS)):
        if heading_of(heading[:at]) == start and heading[at].isalnum():
            return heading[at:].strip()
    return heading
