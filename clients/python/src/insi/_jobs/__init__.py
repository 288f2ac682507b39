"""Queues, their jobs and workers, and schedules."""
