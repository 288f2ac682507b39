apiVersion: v2
name: insi
description: A distributed database of values, cache, counters, locks, jobs and events
type: application
version: 2.0.0
appVersion: "2.0.0"
# For validating admission policies, and the sleep action of preStop.
kubeVersion: ">=1.30.0-0"
keywords: [database, raft, key-value, cache, queue]
