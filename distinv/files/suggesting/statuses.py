"""The words with which shop systems describe the state of an order or the type of a line."""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache
from typing import Literal, TypeAlias

Meaning: TypeAlias = Literal[
    "sold",
    "open",
    "neutral",
    "skip",
    "cancelled",
    "returned",
    "refunded",
    "return",
    "refund",
    "charge",
]

_WORDS: dict[Meaning, str] = {
    "sold": """sold paid fullypaid partiallypaid complete completed processing processed confirmed
        authorized authorised captured settled invoiced fulfilled partiallyfulfilled shipped
        partiallyshipped dispatched despatched sent delivered pickedup collected packed done
        finished success successful succeeded ok paymentaccepted paymentreceived readytoship
        shippeddeliveredtobuyer shippedpickedup shippedoutfordelivery outfordelivery intransit
        awaitingshipment awaitingfulfillment awaitingfulfilment salesorder processinginprogress
        verkauft bezahlt abgeschlossen inbearbeitung bestatigt versendet versandt verschickt
        geliefert ausgeliefert zugestellt abgeholt erledigt fertiggestellt zahlungeingegangen
        vendu paye payee termine terminee expedie expediee livre livree paiementaccepte
        encoursdepreparation vendido pagado completado procesando enviado entregado pagoaceptado
        venduto pagato completato inlavorazione spedito consegnato evaso verkocht betaald afgerond
        voltooid inbehandeling verzonden geleverd pago concluido entregue zrealizowane oplacone
        wyslane betald skickad levererad slutford""",
    # The goods may or may not be spoken for, unless another column says that they are sold.
    "open": """open new pending pendingpayment paymentpending awaitingpayment unpaid onhold hold
        holded unfulfilled unshipped notshipped partial scheduled inprogress offen neu wartend
        ausstehend zahlungausstehend inwartestellung unbezahlt enattente enattentedepaiement
        pendiente pendientedepago enespera inattesa insospeso inafwachting pendente""",
    # These words give no reason not to sell a line, but do not settle an open order either.
    "neutral": """sale sales order invoice receipt payment item lineitem product goods physical
        simple variation regular normal standard active notcancelled notcanceled notrefunded
        notreturned noreturn verkauf bestellung rechnung artikel produkt ware vente commande
        facture produit article venta pedido factura producto vendita ordine fattura prodotto
        verkoop factuur venda""",
    "skip": """failed paymentfailed paymenterror declined draft checkoutdraft autodraft quote
        quotation quotationsent offer estimate abandoned fehlgeschlagen entwurf angebot echoue
        echouee erreurdepaiement brouillon devis fallido borrador presupuesto fallito bozza
        preventivo mislukt offerte""",
    "cancelled": """cancel cancelled canceled cancellation void voided storniert storno stornierung
        abgebrochen annule annulee annulation cancelado cancelada anulado anulada annullato
        annullata stornato geannuleerd anulowane anulowano avbruten makulerad annullerad annulleret
        kansellert zruseno zrusena stornovano""",
    # The line was sold, and all of it has come back.
    "returned": """returned restocked retourniert zuruckgesendet zuruckgegeben retourne retournee
        devuelto restituito geretourneerd devolvido shippedreturnedtoseller returnedtosender""",
    "refunded": """refunded fullyrefunded partiallyrefunded partiallyreturned erstattet
        ruckerstattet zuruckerstattet teilweiseerstattet rembourse remboursee reembolsado rimborsato
        terugbetaald""",
    # The line is itself a return, and its quantity has come back.
    "return": """return returns salesreturn retoure ruckgabe rucksendung retour devolucion reso
        devolucao zwrot retur""",
    "refund": """refund credit creditnote creditmemo erstattung ruckerstattung gutschrift
        remboursement avoir reembolso abono rimborso notadicredito terugbetaling creditnota""",
    "charge": """shipping shippingline shippingcost shippingcosts shippingfee shippingcharge
        delivery deliveryfee deliverycharge postage freight carriage handling fee fees tax vat
        discount coupon tip rounding total subtotal ordertotal grandtotal versand versandkosten
        porto fracht gebuhr mwst rabatt trinkgeld summe gesamt zwischensumme livraison fraisdeport
        fraisdelivraison remise envio gastosdeenvio descuento spedizione sconto verzendkosten
        korting frete""",
}
_MEANINGS = {word: meaning for meaning, words in _WORDS.items() for word in words.split()}
_CANCELLATIONS = ("cancellation", "storno", "stornierung", "annulation")
_AGENT = re.compile(r" (?:by|durch|vom|von|par|por|da|dal|door) .*")
_FLAG = re.compile(
    r"^(?:(?:is|was|order|line|item|date) )+|(?: (?:at|on|am|le|el|il|op|date|datum|flag))+$"
)


@lru_cache(2_048)
def _words_of(text: str) -> str:
    """Return the text in lower case, without accents and with one space between its words."""
    text = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", unicodedata.normalize("NFKD", text))
    letters = "".join([char for char in text if not unicodedata.combining(char)])
    return " ".join(re.findall(r"[^\W_]+", letters.casefold().replace("ł", "l")))


def meaning_of(text: str) -> Meaning | None:
    """Return the meaning of a status, or None if it is unknown.

    Only a whole status counts, because "cancellation refused" is not a cancellation.
    """
    words = _words_of(text[:200]).removeprefix("wc ")
    return _MEANINGS.get(_AGENT.sub("", words).replace(" ", ""))


def is_cancellation(text: str) -> bool:
    """Return whether a word for "cancelled" can also be the type of a line that undoes another."""
    return _words_of(text[:200]).endswith(_CANCELLATIONS)


def meaning_of_flag(heading: str) -> Meaning | None:
    """Return the meaning of a yes or a date under a heading such as `Refunded at`."""
    return meaning_of(_FLAG.sub("", _words_of(heading[:200])))


def scope_of(heading: str) -> Literal["line", "order"] | None:
    """Return whether a column describes one line or the whole order, if its heading says so."""
    words = _words_of(heading[:200])
    if re.search(r"line|item|position|artikel|ligne|linea|riga", words.replace("online", "")):
        return "line"
    order = r"order|financial|payment|bestell|auftrag|zahlung|commande|pedido|ordine"
    return "order" if re.search(order, words) else None
