"""The live link to a WooCommerce shop. Start with `link.py` and `rounds.py`.

`api.py` has all of WooCommerce's API. `orders.py` books the orders, and `products.py` chooses the
figures. `state.py` has the link's files, and is the only module that works without httpx.
"""
