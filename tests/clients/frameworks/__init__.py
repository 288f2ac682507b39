"""The adapters for Django, Channels and Flask.

`make test-frameworks` runs them with the newest releases, whose own tests are in PYTHONPATH.
"""
