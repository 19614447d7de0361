"""A small Django shop. Start reading at checkout.py, and see README.md for how to run it."""
