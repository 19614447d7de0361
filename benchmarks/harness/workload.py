"""Workload constants shared by all systems."""

SKUS = tuple(f"SKU-{number:04}" for number in range(1_000))
PLENTY = 10**12
"""Opening stock of each SKU, enough to outlast any benchmark."""
STRIDE = 7_919
"""Offset between the first SKUs of consecutive callers."""
