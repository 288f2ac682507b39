package insi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// backlogPatience is how long commits may wait for each other without a warning.
const backlogPatience = 5 * time.Second

// HoldsJob makes the transaction fail with [ErrLeaseLost] unless this attempt still has the job; or
// with [ErrQueueNotFound]. Either ends the job's context. It is for progress and checkpoints: unlike
// those of [Job.Tx], the writes happen at once, and stay if the attempt fails.
//
// Commits that hold one job apply in the order in which they have begun, and before its ack or nack.
// So they are sent one at a time; see [Tx.HoldsJobUnordered].
func (tx *Tx) HoldsJob(job *Job) *Tx {
	if tx == job.Tx {
		tx.fail(fmt.Errorf("%w: job.Tx commits only with the ack; use db.Tx().HoldsJob(job)", ErrBadRequest))
	}
	tx.add("/queue/extend", job.fields()).last().held = job
	return tx
}

// HoldsJobUnordered is like [Tx.HoldsJob], but the commit waits for no other. Later ordered commits,
// the ack and the nack still wait for it.
func (tx *Tx) HoldsJobUnordered(job *Job) *Tx {
	tx.HoldsJob(job).last().isUnordered = true
	return tx
}

// A holdLine has the commits that hold one job. The mutex turns guards it.
type holdLine struct {
	last map[*holdTurn]bool // to wait for these is to wait for all

	// A backlog lasts while each ordered commit begins before the previous one has succeeded.
	backlogSince, lastSuccess time.Time
	longestGap                time.Duration
}

// A holdTurn is the place of a commit after those that hold its jobs, and have begun before it.
type holdTurn struct {
	ahead []*holdTurn
	lines []*holdLine   // that it has joined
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
		if job := cmp.Or(call.held, call.acked); job != nil && !call.isUnordered {
			t.ahead = slices.AppendSeq(t.ahead, maps.Keys(job.line.last))
		}
	}
	for _, call := range calls {
		if job := call.held; job != nil {
			if !call.isUnordered || job.line.last == nil {
				job.line.last = map[*holdTurn]bool{}
			}
			job.line.last[t] = true
			t.lines = append(t.lines, &job.line)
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
		if len(t.ahead) == 1 && time.Since(t.since) >= timeout {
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
		turns.Lock()
		defer turns.Unlock()
		for _, line := range t.lines {
			delete(line.last, t)
		}
	}()
}

func (l *holdLine) lastTurns() []*holdTurn {
	turns.Lock()
	defer turns.Unlock()
	return slices.Collect(maps.Keys(l.last))
}

// noteOrderedSuccess reports a lasting backlog, unless one gap, such as an outage, makes up half of it.
func (l *holdLine) noteOrderedSuccess(began time.Time) bool {
	turns.Lock()
	defer turns.Unlock()
	if !began.Before(l.lastSuccess) {
		l.backlogSince, l.lastSuccess, l.longestGap = began, began, 0
	}
	now := time.Now()
	l.longestGap, l.lastSuccess = max(l.longestGap, now.Sub(l.lastSuccess)), now
	return now.Sub(l.backlogSince) > max(backlogPatience, 2*l.longestGap)
}

func (c *Client) warnOfBacklog(job *Job) {
	if !c.warnedBacklog.Swap(true) {
		c.warn(fmt.Sprintf("commits that hold a job have been waiting for each other for %v; "+
			"if their order does not matter, use HoldsJobUnordered", backlogPatience), "queue", job.queue.name)
	}
}

// awaitHolds waits for the commits so far that hold the job.
func (j *Job) awaitHolds() {
	for _, turn := range j.line.lastTurns() {
		<-turn.ended
	}
}

// checkHold fails unless a commit that has just taken its turn may hold the job.
func (j *Job) checkHold(ctx context.Context) error {
	j.lease.mu.Lock()
	defer j.lease.mu.Unlock()
	if err := j.checkNotDropped(); err != nil {
		return err
	}
	if j.isReturning || j.isDone.Load() {
		return fmt.Errorf("%w: the job was acknowledged or returned", ErrLeaseLost)
	}
	if cause := context.Cause(ctx); cause == nil || errors.Is(cause, ErrLeaseLost) {
		return cause
	}
	return giveUp(false, ctx.Err(), nil)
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
