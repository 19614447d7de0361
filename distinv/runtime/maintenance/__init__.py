"""Tools that work on a store from outside the server loop, such as backup and restore."""
