"""A minimal django-oscar project whose stock is kept by distinv."""
