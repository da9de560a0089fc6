"""Gives the same generated inputs to Sampan and to the programs that it replaces."""
