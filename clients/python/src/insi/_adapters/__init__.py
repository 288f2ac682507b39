"""What the adapters for Celery, Channels, Django and Flask share."""
