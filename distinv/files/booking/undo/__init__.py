"""Undo an import."""
