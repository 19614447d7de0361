"""Turn cells into rows of named values. The job in `booking` or `orders` drives this."""
