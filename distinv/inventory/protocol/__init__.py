"""Log and wire formats of commands, outcomes, queries and rejections."""
