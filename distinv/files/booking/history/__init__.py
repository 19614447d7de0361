"""Find out what earlier imports have booked."""
