"""Check rows against the inventory. The job in `booking` or `orders` drives this."""
