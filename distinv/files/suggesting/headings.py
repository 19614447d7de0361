"""The headings that shops and their software commonly give to each column."""

from __future__ import annotations

import re
from collections.abc import Sequence

from distinv.files.words import HEADING_CHARS, PIECES, heading_of, words_of

_QUALIFIER = re.compile(r"[(\[]\s*([^\W\d_]+)\.?\s*[)\]]")


def without_unit(cell: object) -> str:
    """Normalize a heading after removing a redundant unit, as in `Qty (pcs)`.

    Qualifiers that change the meaning, as in `Qty (boxes)` or `Stock (min)`, are kept.
    """
    text = str(cell)[:HEADING_CHARS].casefold()
    return heading_of(_QUALIFIER.sub(lambda found: "" if found[1] in PIECES else found[0], text))


_BARCODES = """ean ean13 eancode gtin gtin13 upc upccode barcode strichcode codebarres
    codigodebarras codiceabarre streepjescode kodkreskowy isbn"""

CHANGES = words_of(
    "change difference delta adjustment differenz ecart diferencia differenza verschil"
)
"""Headings of a quantity that is never the stock on hand."""

KNOWN: dict[str, Sequence[str]] = {
    "sku": (
        "sku skucode itemsku productsku variantsku sellersku customsku ugs",
        """itemcode itemno itemnumber itemnr articlecode articleno articlenumber articlenr
        productcode productno productnumber partno partnumber partcode stockcode materialnumber
        materialno internalreference defaultcode artikelnummer artikelnr artikelno artnr
        artikelcode artikelkod materialnummer codearticle codeproduit refarticle refproduit
        referencearticle referenceproduit codigo codigoarticulo codigoproducto codigodearticulo
        codice codicearticolo codiceprodotto kodproduktu kodtowaru indeks""",
        "code artikel article articulo articolo reference ref referencia riferimento kod",
        _BARCODES,
        "item itemid productid partid articleid artikelid",
    ),
    "quantity": (
        f"""quantity qty quantityreceived receivedquantity qtyreceived receivedqty received
        quantitydelivered deliveredquantity qtydelivered delivered quantityshipped
        qtyshipped units pieces pcs menge anzahl stuck stuckzahl stueck stueckzahl stk
        gelieferteremenge geliefert liefermenge quantite qte qtelivree quantitelivree
        cantidad cant unidades quantita qta aantal hoeveelheid quantidade qtd ilosc antal
        productuomqty {" ".join(CHANGES)}""",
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
    "status": (
        """status orderstatus orderstate financialstatus linestatus itemstatus bestellstatus
        auftragsstatus etat statut statutcommande estado estadopedido stato statoordine""",
    ),
    "cancelled": ("cancelledat canceledat iscancelled iscanceled storniertam",),
    "returned_quantity": (
        "returnedquantity quantityreturned returnedqty qtyreturned retourenmenge",
    ),
    "cancelled_quantity": (
        """cancelledquantity quantitycancelled cancelledqty qtycancelled canceledquantity
        quantitycanceled canceledqty qtycanceled stornomenge""",
    ),
    "sale_reference": ("salereference originalorder originalinvoice refundfor ursprungsbeleg",),
    "occurred_at": ("occurredat",),
    "date": (
        *("orderdate bestelldatum", "receiptdate belegdatum", "saledate", "date datum fecha"),
        *("createdat", "invoicedate", "day", "datetime timestamp"),
    ),
    "direction": ("direction inout richtung bewegungsrichtung sens sentido richting kierunek",),
    "tracked": (
        """tracked trackinventory trackstock trackquantity inventorytracked managestock
        stockmanaged bestandsfuhrung bestandsgefuhrt lagerfuhrung""",
    ),
    "barcode": (f"{_BARCODES} barcodes barcode1 barcode2 barcode3",),
    "reorder_point": (
        """reorderpoint reorderlevel lowstockamount lowstockthreshold minstock minimumstock stockmin
        meldebestand mindestbestand stockminimum seuildalerte stockminimo puntodepedido
        scortaminima minimumvoorraad bestelpunt stanminimalny""",
    ),
}
"""Recognized headings for each column, grouped by priority.

A heading from an earlier group wins. Two headings from the same group are ambiguous. A column that
is not listed is recognized only by its own name.
"""

GROUPS = {column: [words_of(group) for group in groups] for column, groups in KNOWN.items()}

NO_LOCATION = words_of(
    """id price cost vat tax total sum value amount category brand supplier vendor manufacturer
    weight grams size colour color type status active ordered min max reorderpoint image url handle
    tags date updated created bin shelf season variant option margin rrp msrp discount preis ekpreis
    vkpreis einkaufspreis verkaufspreis mwst summe gesamt wert kategorie marke lieferant gewicht
    farbe grosse prix cout categorie marque fournisseur poids precio coste categoria marca proveedor
    prezzo costo fornitore prijs merk leverancier scale attributes discontinued problem"""
)
"""Common headings that must not be mistaken for location names."""

SCANNER_HEADINGS = words_of(
    """time date datetime timestamp zeit datum uhrzeit heure fecha hora data ora shelf regal user
    device scanner id no nr number type symbology problem"""
)
"""Headings of the extra columns that barcode scanners write, and that a file of rejected scans has.
None of them holds a quantity.
"""

LOTS = words_of(
    """lot lots lotno lotnumber lotserialnumber batch batchno batchnumber serial serialnumber charge
    chargennummer bin binname binlocation lagerplatz regal shelf expirydate mhd"""
)
"""Headings of lots, serial numbers and bins, whose quantities are added up."""


def is_free(name: str) -> bool:
    """Return whether a normalized heading could be the name of a new location.

    In a file with a column per location, `Price` or `Name` must not become a location too.
    """
    if not name or name in NO_LOCATION:
        return False
    # A location may well be called "Shop" or "Warehouse".
    return not any(matches(role, name) for role in GROUPS if role != "location")


def matches(role: str, heading: object, groups: int | None = None) -> bool:
    """Return whether a heading is known for a role. `groups` admits only the clearest groups."""
    name = heading_of(heading)
    return any(name in group for group in GROUPS[role][:groups])


INWARD = words_of(
    """+ in inbound incoming inward inflow stockin goodsin receipt receive received purchase add
    added addition increase plus restock zugang eingang wareneingang ein einlagerung entree
    reception achat entrada ingreso compra entrata carico inkomend ontvangst bij przyjecie przychod
    inleverans"""
)
"""Directions that add to the stock, without accents."""
OUTWARD = words_of(
    """- − out outbound outgoing outward outflow stockout goodsout issue issued sale sold remove
    removed removal decrease minus subtract withdrawal writeoff abgang ausgang warenausgang aus
    auslagerung entnahme verkauf sortie vente salida egreso venta uscita scarico vendita uit
    uitgaand uitgifte af verkoop saida wydanie rozchod utleverans consume consumed consumption usage
    taken shrinkage verbrauch schwund consommation consumo verbruik"""
)
"""Directions that take from the stock, without accents."""


def direction_of(value: object) -> str | None:
    """Return `in` or `out` for a known direction, or else None.

    Many programs write every quantity as positive, and a word such as "issue" in place of a minus.
    """
    text = str(value).strip()
    if text in ("1", "+1"):
        return "in"
    if text == "-1":
        return "out"
    word = heading_of(text) or text  # Normalizing leaves nothing of a bare sign.
    if word in INWARD:
        return "in"
    return "out" if word in OUTWARD else None
