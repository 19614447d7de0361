"""The modes of `distinv simulate`: run many seeds, trace one, or shrink a failure."""
