"""Valid sample inputs, and ways to mutate them."""
