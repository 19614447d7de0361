"""A check of the Django shop under load and faults. See __main__.py."""
