package insi

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync"
	"time"
)

// Work runs handle for each job of the queue, for up to concurrency of them at a time.
//
// If handle returns nil, Work commits [Job.Tx] together with the ack. If handle fails or panics, or
// the transaction is refused, Work logs that. The job keeps the error, and returns after a delay
// that doubles with each attempt, from about a second up to five minutes. Work renews the lease
// while handle runs. handle gets [Job.Context], which ends when the lease is lost, but not when ctx
// does.
//
// Work outlasts any outage. When ctx ends or the client is closed, it takes no more jobs, lets the
// running ones finish, and returns nil. It returns an error if the cluster refuses it for good,
// for example because its API key was revoked.
func (q *Queue) Work(ctx context.Context, concurrency int, handle func(context.Context, *Job) error) error {
	if concurrency < 1 {
		return fmt.Errorf("%w: the concurrency must be at least 1", ErrBadRequest)
	}
	ctx, leave, err := q.client.workers.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	var running sync.WaitGroup
	defer running.Wait()
	busy := make(chan struct{}, concurrency) // only this goroutine adds to it
	for failures := 0; ; {
		select {
		case busy <- struct{}{}:
			<-busy
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil
		}
		jobs, err := q.popForWork(ctx, min(concurrency-len(busy), maxJobsPerCall))
		for _, job := range jobs {
			busy <- struct{}{}
			running.Add(1)
			go func() {
				defer func() { <-busy; running.Done() }()
				job.work(ctx, handle)
			}()
		}
		switch {
		case err == nil || ctx.Err() != nil || isAny(err, ErrQueueEmpty, ErrQueueNotFound):
			failures = 0
		case isOutage(err):
			failures++
			q.client.report("cannot take jobs", err, "queue", q.name)
			q.client.sleep(ctx, backoff(failures, 100*time.Millisecond, 2*time.Second))
		default:
			return err
		}
	}
}

// popForWork pops jobs. When ctx ends, a young pop may still finish, because its jobs are probably
// on their way. An older one is waiting, and the node returns what it finds after we have left.
func (q *Queue) popForWork(ctx context.Context, count int) ([]*Job, error) {
	grace := time.After(time.Second)
	popping, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		select {
		case <-grace:
			cancel()
		case <-popping.Done():
		}
	})()
	return q.pop(popping, count, waitStep/2)
}

// work takes a job from its pop to its ack or nack. The worker stops when its context ends.
func (j *Job) work(worker context.Context, handle func(context.Context, *Job) error) {
	c, ctx := j.queue.client, context.WithoutCancel(worker)
	report := func(what string, err error) {
		if err != nil {
			c.report(what, err, "queue", j.queue.name, "attempt", j.Attempt)
		}
	}
	if worker.Err() != nil {
		report("cannot give a job back", j.giveBack(ctx))
		return
	}
	if err := j.begin(ctx); err != nil {
		report("cannot begin a job", err)
		return
	}
	defer j.lease.end()
	go j.lease.keep(ctx)

	// Repeating is safe even after an unknown outcome, because only one ack can succeed.
	persist := func(call func() error) error {
		for {
			err := call()
			isDown := isAny(err, ErrUnavailable, ErrOutcomeUnknown)
			if !isDown || j.lease.err() != nil || !c.sleep(worker, time.Second) {
				return err
			}
		}
	}
	err := protect(func() error { return handle(j.lease.ctx, j) })
	if err == nil && !j.isDone.Load() {
		err = persist(func() error { return j.Ack(ctx) })
		if isAny(err, ErrLeaseLost, ErrUnavailable, ErrOutcomeUnknown) {
			report("cannot complete a job", err) // if it is still open, its lease returns it
			return
		}
	}
	report("a job has failed", err)
	if !j.isDone.Load() {
		delay := backoff(j.Attempt, time.Second, 5*time.Minute)
		if err := persist(func() error { return j.Nack(ctx, delay, err) }); !errors.Is(err, ErrLeaseLost) {
			report("cannot return a job", err)
		}
	}
}

// giveBack returns a job that has not begun. Below level 3, that costs it an attempt.
func (j *Job) giveBack(ctx context.Context) error {
	body := j.fields()
	body["counts"] = false
	r, err := body.request("/queue/nack")
	if err == nil {
		r.final = ErrUpgradePending
		_, err = j.queue.client.do(ctx, r, nil)
	}
	if errors.Is(err, ErrUpgradePending) {
		return j.queue.client.post(ctx, "/queue/nack", j.fields(), nil)
	}
	return err
}

// Every runs task once in each interval, on one of all the programs that call it with this name.
// Intervals count from the Unix epoch, by the clock of this machine, and the current one counts.
//
// A program claims an interval in the value name before it runs task. So task runs at most once in
// each: a run that fails is logged but not repeated, and missed ones are not made up. Every ends as
// [Queue.Work] does.
func (c *Client) Every(ctx context.Context, name string, interval time.Duration, task func(context.Context) error) error {
	step := interval.Milliseconds()
	if step < 1 {
		return fmt.Errorf("%w: the interval must be at least a millisecond", ErrBadRequest)
	}
	ctx, leave, err := c.workers.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	for failures := 0; ctx.Err() == nil; {
		slot, isOurs, err := c.claim(ctx, name, step)
		switch {
		case err == nil:
			failures = 0
			if isOurs {
				if err := protect(func() error { return task(context.WithoutCancel(ctx)) }); err != nil {
					c.report("a task has failed", err, "name", name)
				}
			}
			c.sleep(ctx, min(time.Until(time.UnixMilli(slot+step)), interval))
		case ctx.Err() != nil || errors.Is(err, ErrConflict):
		case isOutage(err):
			failures++
			c.report("cannot claim a task", err, "name", name)
			c.sleep(ctx, backoff(failures, 100*time.Millisecond, 2*time.Second))
		default:
			return err
		}
	}
	return nil
}

// claim raises the value name to the start of the current interval, in Unix milliseconds.
func (c *Client) claim(ctx context.Context, name string, step int64) (slot int64, isOurs bool, err error) {
	last, err := c.Get(ctx, name)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return 0, false, err
	}
	slot = time.Now().UnixMilli() / step * step
	if last.Exists() {
		claimed, err := strconv.ParseInt(last.Text(), 10, 64)
		if err != nil {
			return 0, false, fmt.Errorf("%w: the value %q is not the time of a task", ErrNotANumber, name)
		}
		if claimed >= slot {
			return slot, false, nil
		}
	}
	// Nobody would run the task of a claim that was cancelled after it was sent.
	tx := c.Tx().Check(last).Set(name, strconv.AppendInt(nil, slot, 10))
	_, err = tx.Commit(context.WithoutCancel(ctx))
	return slot, err == nil, err
}

// protect turns a panic of the user's function into an error, as net/http does for a handler.
func protect(run func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return run()
}
