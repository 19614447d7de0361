"""Small private helpers that are independent of inventories and consensus."""
