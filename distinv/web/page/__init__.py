"""The live page: HTML rendered from a `LiveStock`, with a style sheet and a few scripts.

The page reads the stock from a local copy, and sends commands with the visitor's own credential.
Start with `site.py`, which collects the routes and checks access, and `frame/visit.py`, which has
the state of one request. Then read `stock/locations.py`, a small module of views. Each such module
has a function `routes()`. A package imports only those before it in this list:

- `frame/` has what every view needs.
- `goods/` has Scan, Orders, deliveries and Undo.
- `uploads/` has Files.
- `counting/` has Stocktakes.
- `stock/` has the items, the locations and History.
- `buying/` has Incoming and Reordering.

`templates/` has the same folders. The files beside these packages serve all views: `downloads.py`,
the scripts in `static/`, and the translations in the TOML files.

The code uses these words:

- A *visitor* is the person at the browser, and a *visit* is one request.
- A *booking* is a command as the page shows it. A *draft* is the lines that have been scanned but
  not booked yet, and the *header* says where and when the booking happened.
- The *workplace* is the location at which a visitor books. A view may show another location.
- The *queue* is in the browser (`static/queue.js`), and keeps scans and bookings until they have
  been sent. They may therefore arrive long after they were made.
"""
