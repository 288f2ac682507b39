package insi

import (
	"context"
	"errors"
	"maps"
	"time"
)

// waitStep is the longest wait of one request. A frozen node shows only when it is over.
const waitStep = 10 * time.Second

// A waiter is a call that waits for a lock or for jobs.
type waiter struct {
	client *Client
	wanted context.Context // ends when the caller leaves; then no further request begins
	until  time.Time
}

// obtain returns what take gets within wait. If ctx ends first, obtain returns at once. The open
// request continues, because only its response shows whether it has succeeded, and giveBack gets
// what comes too late.
func obtain[T any](ctx context.Context, c *Client, wait time.Duration,
	take func(context.Context, waiter) (T, error), giveBack func(T)) (none T, _ error) {
	if ctx.Err() != nil {
		return none, giveUp(false, ctx.Err(), nil)
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)+longestPause) // so that the request leaves the line soon
	}
	wanted, leave, err := c.waits.enter(ctx)
	if err != nil {
		return none, err
	}
	outcomes := make(chan outcome[T])
	go func() {
		defer leave()
		taking, cancel := linger(ctx, c.waits.ctx)
		defer cancel()
		result, err := take(taking, waiter{c, wanted, time.Now().Add(wait)})
		if wanted.Err() == nil && c.waits.ctx.Err() == nil { // Close may end taking before wanted
			select {
			case outcomes <- outcome[T]{result: result, err: err}:
				return
			case <-wanted.Done():
			}
		}
		if err == nil {
			giveBack(result)
		}
	}()
	select {
	case o := <-outcomes:
		return o.result, o.err
	case <-wanted.Done():
		if ctx.Err() == nil {
			return none, ErrClosed
		}
		return none, giveUp(false, ctx.Err(), nil)
	}
}

// linger returns a context with the values of ctx. It ends with end, but not in its first second:
// the response to a young request is probably on its way, and an older one is waiting.
func linger(ctx, end context.Context) (context.Context, func()) {
	grace := time.After(time.Second)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(end, func() {
		select {
		case <-grace:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, func() { forget(); cancel() }
}

type outcome[T any] struct {
	number int
	result T
	sent   time.Time
	err    error
}

// await posts a pop or an acquisition that waits, and returns when the successful request was sent.
// busy is the refusal at the end of a wait. A node that stops sends it early.
func await[T any](ctx context.Context, w waiter, path string, body fields,
	busy Code) (result T, sent time.Time, err error) {
	for early := 1; w.wanted.Err() == nil; early++ {
		wait := min(max(time.Until(w.until), 0), waitStep)
		body := maps.Clone(body).with("wait", seconds(wait))
		r, err := body.request(path)
		if err != nil {
			return result, sent, err
		}
		r.wait, r.skipsBatch = wait, true
		result, sent, err = lineUp[T](ctx, w, r, busy)
		if refusal, ok := err.(*Error); ok && refusal.Code == ErrConflict {
			refusal.Code = busy // an earlier attempt has arrived late, and taken the place
		}
		pause := backoff(early, firstPause, longestPause)
		if !errors.Is(err, busy) || time.Until(w.until) < pause {
			return result, sent, err
		}
		w.client.sleep(w.wanted, pause)
	}
	return result, sent, w.wanted.Err()
}

// lineUp sends the copies of one request, and closes those that are still open when it returns.
// So a node that reads one late sees that nobody waits for it.
func lineUp[T any](ctx context.Context, w waiter, r *request, busy Code) (result T, sent time.Time, err error) {
	ended := make(chan struct{})
	defer close(ended)
	r.lineEnded = ended
	for {
		if r.wait < waitStep {
			sent, err = w.client.do(ctx, r, &result)
		} else {
			result, sent, err = stayInLine[T](ctx, w, r, busy)
		}
		// A late copy has taken the place. Only the same key gets it back, or what it was granted.
		refusal, _ := err.(*Error)
		if refusal == nil || refusal.Reason != "replaced" || time.Now().After(w.until) ||
			!w.client.sleep(w.wanted, firstPause) {
			return result, sent, err
		}
	}
}

// stayInLine sends a waiting request again before its wait is over, until one ends with the waiter.
// The new request takes the place of the old one, which has to stay open until then.
func stayInLine[T any](ctx context.Context, w waiter, r *request, busy Code) (T, time.Time, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes, done := make(chan outcome[T]), make(chan struct{})
	defer close(done)
	next := time.After(0)
	for newest, open := 0, 0; ; {
		select {
		case <-next:
			if open > 0 && w.wanted.Err() != nil {
				continue
			}
			newest, open = newest+1, open+1
			go func(o outcome[T]) {
				o.sent, o.err = w.client.do(ctx, r, &o.result)
				select {
				case outcomes <- o:
				case <-done:
				}
			}(outcome[T]{number: newest})
			if rest := time.Until(w.until) - r.wait; rest > 0 {
				next = time.After(min(rest, waitStep/2))
			}
		case o := <-outcomes:
			open--
			refusal, _ := o.err.(*Error)
			if refusal == nil || refusal.Code != busy && refusal.Code != ErrConflict {
				return o.result, o.sent, o.err
			}
			if open == 0 || o.number == newest && refusal.Reason != "replaced" {
				return o.result, o.sent, o.err
			}
		}
	}
}
