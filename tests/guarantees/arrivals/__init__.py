"""A shop whose deliveries and returns reach the books through every route."""
