"""The stages that only orders need, because their exports overlap."""
