"""The trial of certificates by ACME."""
