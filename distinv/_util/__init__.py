"""Small helpers that know nothing of inventories or consensus. Private."""
