"""Applications that others wrote, on INSI."""
