"""Export of levels and items."""
