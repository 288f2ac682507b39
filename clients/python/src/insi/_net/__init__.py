"""How a call reaches the cluster: runtimes, HTTP, routing, batching and retries."""
