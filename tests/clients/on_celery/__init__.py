"""The tests of insi.celery. `make test-celery` runs them in an environment that has Celery."""
