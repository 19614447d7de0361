"""The words with which shop systems describe the state of an order or the type of a line."""

from __future__ import annotations

from distinv.files.words import flag_key, status_key
from distinv.layout import Meaning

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
MEANINGS = {word: meaning for meaning, words in _WORDS.items() for word in words.split()}
USUAL = """paid partiallypaid authorized processing complete completed fulfilled shipped delivered
    pending pendingpayment onhold unfulfilled unshipped partial sale failed draft cancelled canceled
    voided returned restocked refunded partiallyrefunded return refund shipping discount total"""
"""The words that every suggested layout has, because a first export rarely shows them all."""


def meaning_of(text: str) -> Meaning | None:
    """Return the meaning of a status in a cell, or None if it is unknown."""
    return MEANINGS.get(status_key(text))


def meaning_of_flag(heading: str) -> Meaning | None:
    """Return the meaning of a yes or a date under a heading such as `Refunded at`, or None."""
    return MEANINGS.get(flag_key(heading))
