"""The views Incoming and Reordering: purchase orders, suppliers, and how much to order.

The arrival of an order is a booking, so it belongs to the package `goods`.
"""
