"""The errors and reports for a plugin that fails to start, returns nothing, or raises."""
