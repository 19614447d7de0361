"""Commands that query and change the inventory."""
