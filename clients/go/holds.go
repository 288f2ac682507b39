package insi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// HoldsJob makes the transaction fail with [ErrLeaseLost] unless this attempt still has the job; or
// with [ErrQueueNotFound]. Either ends the job's context. It is for progress and checkpoints: unlike
// those of [Job.Tx], the writes happen at once, and stay if the attempt fails.
//
// Commits that hold one job apply in the order in which they have begun, and before its ack or nack.
func (tx *Tx) HoldsJob(job *Job) *Tx {
	if tx == job.Tx {
		tx.fail(fmt.Errorf("%w: job.Tx commits only with the ack; use db.Tx().HoldsJob(job)", ErrBadRequest))
	}
	tx.add("/queue/extend", job.fields()).last().held = job
	return tx
}

// A holdTurn is the place of a commit after those that hold its jobs, and have begun before it.
type holdTurn struct {
	ahead []*holdTurn
	ended chan struct{} // closed once it has ended, and all that are ahead
	since time.Time     // when it began, or when it or one ahead has last succeeded
}

// turns lets a commit join the lines of all its jobs at once, or two commits could wait for each other.
var turns sync.Mutex

// takeTurn must be followed by end.
func takeTurn(calls []txCall) *holdTurn {
	t := &holdTurn{ended: make(chan struct{}), since: time.Now()}
	turns.Lock()
	defer turns.Unlock()
	for _, call := range calls {
		if job := cmp.Or(call.held, call.acked); job != nil {
			if last := job.lastHold.Load(); last != nil && last != t {
				t.ahead = append(t.ahead, last)
			}
		}
		if call.held != nil {
			call.held.lastHold.Store(t)
		}
	}
	return t
}

// wait fails after a timeout without any success, so that an outage ends a line.
func (t *holdTurn) wait(ctx context.Context, timeout time.Duration) error {
	for ; len(t.ahead) > 0; t.ahead = t.ahead[1:] {
		select {
		case <-t.ahead[0].ended:
		case <-ctx.Done():
			return giveUp(false, ctx.Err(), nil)
		}
		if since := t.ahead[0].since; since.After(t.since) {
			t.since = since
		}
		if time.Since(t.since) >= timeout {
			return fmt.Errorf("%w: earlier commits that hold the job have timed out", ErrUnavailable)
		}
	}
	return nil
}

func (t *holdTurn) end() {
	go func() {
		for _, other := range t.ahead {
			<-other.ended
		}
		t.ahead = nil
		close(t.ended)
	}()
}

// awaitHolds waits for the commits so far that hold the job.
func (j *Job) awaitHolds() {
	if last := j.lastHold.Load(); last != nil {
		<-last.ended
	}
}

// beginHold returns the call for a commit that has just taken its turn.
func (j *Job) beginHold(ctx context.Context) (txCall, error) {
	j.lease.mu.Lock()
	defer j.lease.mu.Unlock()
	if err := j.checkNotDropped(); err != nil {
		return txCall{}, err
	}
	if j.isReturning || j.isDone.Load() {
		return txCall{}, fmt.Errorf("%w: the job was acknowledged or returned", ErrLeaseLost)
	}
	if cause := context.Cause(ctx); errors.Is(cause, ErrLeaseLost) {
		return txCall{}, cause
	} else if cause != nil {
		return txCall{}, giveUp(false, ctx.Err(), nil)
	}
	return *j.queue.client.Tx().add("/queue/extend", j.fields().with("lease", j.lease.ttl)).last(), nil
}

// endHolds waits for the commits that hold the job, and refuses further ones. One that arrived after
// a nack would lease the job again.
func (j *Job) endHolds() {
	j.lease.mu.Lock()
	j.isReturning = true
	j.lease.mu.Unlock()
	j.awaitHolds()
}

// noteRefusedHold ends the job's context if the job is lost. Its handler has then seen the loss.
func (j *Job) noteRefusedHold(refusal error) {
	if j.lease.revoke(refusal) {
		j.isWatched.Store(true)
	}
}

// wasCancelled reports whether the handler's error only says that the cluster has taken the job away.
func (j *Job) wasCancelled(err error) bool {
	isOfLoss := isAny(err, ErrLeaseLost, ErrQueueNotFound) || errors.Is(err, context.Canceled)
	return isOfLoss && errors.As(j.lease.err(), new(*Error))
}

// outlastLease returns a context that ends with ctx, unless a job's lease or time limit is the cause.
// A commit that was cut off then could overtake the worker's nack.
func outlastLease(ctx context.Context) (context.Context, func()) {
	sending, release := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		sending, release = context.WithDeadline(sending, deadline)
	}
	sending, cancel := context.WithCancel(sending)
	forget := context.AfterFunc(ctx, func() {
		if ctx.Err() == context.Canceled && !errors.Is(context.Cause(ctx), ErrLeaseLost) {
			cancel()
		}
	})
	return sending, func() { forget(); cancel(); release() }
}
