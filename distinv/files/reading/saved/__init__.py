"""Let a person confirm a layout, and find that layout again for later files."""
