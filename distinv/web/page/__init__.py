"""The live page: HTML rendered from a `LiveStock`, with a style sheet and a few scripts."""
