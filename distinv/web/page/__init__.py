"""The live page: HTML rendered from a `LiveStock`, with a style sheet and a few scripts.

The page reads the stock from a local copy, and sends commands with the visitor's own credential.
Start with `site`, which collects the routes and checks access, and `visit`, which has the state of
one request. Then read `locations`, a small module of views. Each such module has a function
`routes()`, and renders files from `templates/`. The main screens are:

- `overview` and `items` for the stock, `history` for the ledger, and `orders` for reservations.
- `scanning` for bookings, with `draft`, `header` and `reporting`. `undo` takes a booking back.
- `item_form` and `part_fields` for editing an item, and `barcodes` for an unknown code.
- `stocktakes` and `counting` for stocktakes.
- `uploads` and the `upload_*` modules for importing a file.

The code uses these words:

- A *visitor* is the person at the browser, and a *visit* is one request.
- A *booking* is a command as the page shows it. A *draft* is the lines that have been scanned but
  not booked yet, and the *header* says where and when the booking happened.
- The *workplace* is the location at which a visitor books. A view may show another location.
- The *queue* is in the browser (`static/queue.js`), and keeps scans and bookings until they have
  been sent. They may therefore arrive long after they were made.

On a first reading, skip `queued` and `cluster_clock` (late entries), `language`
and its TOML files (translations), `multipart`, `spreadsheets`, `chart` and `migrations/`.
"""
