"""Client-side partitioning of one inventory by SKU across several clusters."""
