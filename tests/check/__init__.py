"""Recorded histories of clients and what decides whether they are linearizable.

    history.py    operations, recording, JSON lines
    models.py     what each call does to a key: values, counters, queues, leases, banks
    linear.py     the search for an order (Wing and Gong, Lowe), key by key
    witness.py    the same question by the log indexes in the answers, fast enough for any history
    journal.py    whether journal and events of a bank agree with what its clients were told
    job_accounts.py   whether every job that was pushed is gone for a reason, or in one queue
    job_options.py    whether jobs keep their priorities, and unique names have one job each
    group_jobs.py     whether each event is a job of each of its consumer groups, exactly once
    random_history.py   histories that are right, and ways to spoil them

    PYTHONPATH=tests build/python/bin/python -m check history.jsonl     judges a recorded history again"""
