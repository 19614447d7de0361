"""The live page: HTML rendered from a `LiveStock`, with one style sheet and one script."""
