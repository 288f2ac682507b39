// Package insi is the client of INSI, a distributed database for values, a cache, counters, locks,
// jobs, events and blobs, with one transaction over all but blobs.
//
// A [Client] prefers the leader, and moves to the next node when one fails. It repeats a write
// with the same idempotency key, so the write happens once through any failover.
//
// # Errors
//
// Test errors with [errors.Is] and the constants of [Code]. A call that runs out of time returns
// [ErrUnavailable] if it has written nothing, and [ErrOutcomeUnknown] if it may have. [errors.As]
// with [*Error] gives the details of a refusal.
//
// # Values and indexes
//
// Keys, topics and names are UTF-8 text. Values are any bytes. A write returns its index: its
// place in the cluster's log, which grows with every write.
package insi

// Version is the release of INSI that this library belongs to. It needs nodes of that release.
const Version = "2.0.0"
