"""The parts of `tests/release/chaos/run`; `main` is the place to start reading."""
