"""Commands that start clusters of their own, to show or to test distinv."""
