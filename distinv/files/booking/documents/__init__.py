"""Recognize the documents of a file in the ledger, so that no goods are booked twice.

A *document* is a delivery note, or one day of a till's sales. Its *key* is its number and its day,
as far as the file has them. A *source* is the till or the supplier that the user has named, and
only documents of one source are compared. Orders with numbers are left to `booking.orders`.

For example, Monday's report has 3 mugs at noon, and 5 mugs after closing.

1. `document` splits each file into documents, and `booked` finds the first one in the ledger.
2. `rules` asks whether the second replaces the first, because another till may have sold the 5.
3. `plan` turns the answer into a sale of 2 mugs, whose mark names the first import as its *origin*.
   The booked document now has 5 mugs and two *versions*, so both files are skipped from now on.

`deliveries` and `sales` direct these steps, and `attempts` tells a retry from a repetition.
`screening` spares them the booked deliveries that cannot resemble the file.
"""
