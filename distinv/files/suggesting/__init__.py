"""Suggest what the columns of a parsed file mean, unless the caller has given a layout."""
