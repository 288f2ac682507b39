// Package insitest runs jobs in tests as a worker would, but without waiting. Never use it on real queues.
package insitest

import (
	"context"

	"insi.internal/insi"
	"insi.internal/insi/internal/hook"
)

// Handlers has the handler of each queue. For a typed queue, use [insi.TypedQueue.Handler].
type Handlers = map[*insi.Queue]func(context.Context, *insi.Job) error

// Options are the options of [Drain].
type Options struct {
	Retry bool // an error only fails its attempt, as in a worker
}

// Drain runs the jobs of these queues of db one at a time, with the code of [insi.Queue.Work], until
// none is left. Whenever no job is ready, it skips the delay, sleep, wait or timeout that would end
// first. It stops at a pause or a rate limit.
//
// Drain returns the first error of an attempt, unless options.Retry is set. It fails after 10,000 rounds.
func Drain(ctx context.Context, db *insi.Client, handlers Handlers, options Options) error {
	return hook.Drain.(func(context.Context, *insi.Client, Handlers, bool) error)(ctx, db, handlers, options.Retry)
}
