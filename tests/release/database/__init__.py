"""The trial of `examples/postgres`."""
