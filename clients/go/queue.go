package insi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const (
	maxJobsPerCall = 1000
	maxErrorBytes  = 1024
	leaseMemory    = 10 * time.Second // until a consumer follows a change of its queue's lease
)

// A QueueOption is a setting of a queue. One that is left out stays as the cluster has it.
type QueueOption func(*Queue)

type queueSettings struct {
	lease       time.Duration
	maxAttempts int
	dead        string
}

// WithLease sets for how long a consumer gets a job, and so how soon the job of a dead one
// returns. A queue without this setting has 30 seconds.
func WithLease(d time.Duration) QueueOption { return func(q *Queue) { q.settings.lease = d } }

// WithMaxAttempts moves a job that has failed this often to the queue of [WithDead].
func WithMaxAttempts(n int) QueueOption { return func(q *Queue) { q.settings.maxAttempts = n } }

// WithDead names the queue for jobs that have failed too often.
func WithDead(queue string) QueueOption { return func(q *Queue) { q.settings.dead = queue } }

// WithRetryDelay sets how long a job waits after it has failed in [Queue.Work]. By default, that
// doubles with each attempt, from about a second up to five minutes. The cluster does not store it.
func WithRetryDelay(delay func(*Job) time.Duration) QueueOption {
	return func(q *Queue) { q.retryDelay = delay }
}

// A Queue hands each of its jobs to one consumer at a time, until one acknowledges it. It is safe
// for concurrent use.
type Queue struct {
	client     *Client
	name       string
	settings   queueSettings
	isCreated  atomic.Bool
	retryDelay func(*Job) time.Duration
	stored     atomic.Pointer[storedLease]
}

// A storedLease is the lease of a queue as the cluster had it.
type storedLease struct {
	lease time.Duration
	read  time.Time
}

// Queue returns the queue of a name. It does no I/O: the first push or pop creates the queue, and
// so does one after it was deleted. Calls that show or steer jobs create nothing.
func (c *Client) Queue(name string, options ...QueueOption) *Queue {
	q := &Queue{client: c, name: name}
	for _, option := range options {
		option(q)
	}
	return q
}

// Name returns the name of the queue.
func (q *Queue) Name() string { return q.name }

// Push adds a job, and returns its id, which is empty while the cluster has a node before 0.4.0.
func (q *Queue) Push(ctx context.Context, value []byte) (id string, err error) {
	return q.PushAfter(ctx, value, 0)
}

// PushAfter is Push for a job that becomes available after a delay.
func (q *Queue) PushAfter(ctx context.Context, value []byte, delay time.Duration) (id string, err error) {
	var result struct{ Job string }
	err = q.use(ctx, func() error {
		body := fields{"key": q.name, "value": value}.with("delay", q.client.allowTiny("delay", delay))
		return q.client.post(ctx, "/queue/push", body, &result)
	})
	return result.Job, err
}

// Pop takes a job, or returns [ErrQueueEmpty] if none comes within wait. Nothing renews its lease:
// call [Job.Extend], or use [Queue.Work]. If a job comes just as ctx ends, the client gives it back.
func (q *Queue) Pop(ctx context.Context, wait time.Duration) (*Job, error) {
	q.client.allowTiny("wait", wait)
	return obtain(ctx, q.client, wait, func(ctx context.Context, w waiter) (*Job, error) {
		jobs, err := q.pop(ctx, w, 1)
		if err != nil {
			return nil, err
		}
		return jobs[0], jobs[0].begin(ctx)
	}, func(late *Job) {
		late.finish()
		late.giveBack()
	})
}

// Delete removes the queue with its jobs. It need not exist.
func (q *Queue) Delete(ctx context.Context) error {
	defer q.isCreated.Store(false)
	return q.client.post(ctx, "/queue/delete", fields{"key": q.name}, nil)
}

// use makes a call that needs the queue.
func (q *Queue) use(ctx context.Context, call func() error) error {
	if err := q.prepare(ctx); err != nil {
		return err
	}
	if err := call(); !errors.Is(err, ErrQueueNotFound) {
		return err
	}
	if err := q.create(ctx); err != nil {
		return err
	}
	return call()
}

// prepare applies the settings before the first use.
func (q *Queue) prepare(ctx context.Context) error {
	if q.settings == (queueSettings{}) || q.isCreated.Load() {
		return nil
	}
	return q.create(ctx)
}

func (q *Queue) create(ctx context.Context) error {
	s := q.settings
	body := fields{"key": q.name}.with("lease", s.lease).
		with("max_attempts", s.maxAttempts).with("dead", s.dead)
	err := q.client.post(ctx, "/queue/new", body, nil)
	if errors.Is(err, ErrOutcomeUnknown) { // the caller's own write was not sent
		return giveUp(false, q.client.interrupted(ctx), fmt.Errorf("cannot create the queue: %v", err))
	}
	q.isCreated.Store(err == nil)
	return err
}

// leaseTime returns the lease to ask for. A pop must name one, or it could lose its job.
func (q *Queue) leaseTime(ctx context.Context) (time.Duration, error) {
	if q.settings.lease != 0 {
		return q.settings.lease, nil
	}
	if stored := q.stored.Load(); stored != nil && time.Since(stored.read) < leaseMemory {
		return stored.lease, nil
	}
	var list struct{ Data []listedQueue }
	query := url.Values{"prefix": {q.name}, "limit": {"1"}}
	if err := q.client.get(ctx, "/queue/list", query, &list); err != nil {
		return 0, err
	}
	lease := defaultTTL
	if len(list.Data) > 0 && list.Data[0].Key == q.name {
		lease = cmp.Or(time.Duration(list.Data[0].Lease), lease)
	}
	q.stored.Store(&storedLease{lease, time.Now()})
	return lease, nil
}

// pop returns 1 to count jobs, whose leases have yet to begin.
func (q *Queue) pop(ctx context.Context, w waiter, count int) ([]*Job, error) {
	type leased struct {
		item
		ID, Job string
		Attempt int
		Lease   seconds
	}
	type popped struct {
		leased
		Items []leased
	}
	ttl, err := q.leaseTime(ctx)
	if err != nil {
		return nil, err
	}
	var result popped
	var sent time.Time
	err = q.use(ctx, func() (err error) {
		body := func() fields { return fields{"key": q.name, "lease": ttl, "count": count} }
		result, sent, err = await[popped](ctx, w, "/queue/pop", body, ErrQueueEmpty)
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(result.Items) == 0 { // nodes before 0.4.0 have no list for a count of 1
		result.Items = []leased{result.leased}
	}
	var jobs []*Job
	for _, one := range result.Items {
		entry, err := one.entry(OfValues)
		if err != nil {
			return nil, err
		}
		job := &Job{ID: one.Job, Value: entry.Value, Attempt: one.Attempt, queue: q, attemptID: one.ID,
			sent: sent, left: time.Duration(one.Lease), lease: lease{lost: ErrLeaseLost, ttl: ttl}}
		job.Tx = &Tx{client: q.client, job: job}
		jobs = append(jobs, job)
	}
	return jobs, nil
}

// A Job is an item of a queue that this consumer has leased.
type Job struct {
	ID      string // what Push has returned; it stays the same through all attempts and moves
	Value   []byte
	Attempt int // from 1
	// Tx commits together with the ack, so its calls happen exactly once, however often the job runs.
	// A call that it gets after the ack, or after the handler has returned, is logged as an error.
	Tx *Tx

	queue     *Queue
	attemptID string
	sent      time.Time     // of the pop
	left      time.Duration // of the lease, as the pop has returned it
	lease     lease
	isSealed  atomic.Bool // a further call of Tx would come too late
	isDone    atomic.Bool
}

// Text returns the value as a string.
func (j *Job) Text() string { return string(j.Value) }

// Context returns a context that ends when the job is acknowledged or returned, or when its lease
// is lost; then its [context.Cause] is [ErrLeaseLost].
func (j *Job) Context() context.Context { return j.lease.ctx }

// Ack commits the job's Tx, and completes the job. It returns [ErrLeaseLost], and commits nothing,
// if another consumer has got the job.
func (j *Job) Ack(ctx context.Context) error {
	if len(j.Tx.calls) > 0 {
		_, err := j.Tx.Commit(ctx)
		return err
	}
	err := j.queue.client.post(ctx, "/queue/ack", j.fields(), nil)
	if err == nil {
		j.finish()
	}
	return err
}

// Nack returns the job to its queue, as a failed attempt. It is available again after the delay.
// The job keeps the first KiB of the text of cause, which may be nil; [Queue.Items] shows it.
func (j *Job) Nack(ctx context.Context, delay time.Duration, cause error) error {
	body := j.fields().with("delay", j.queue.client.allowTiny("delay", delay))
	if cause != nil {
		text := strings.ToValidUTF8(fmt.Sprint(cause), "?")
		body["error"] = strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "")
	}
	j.lease.mu.Lock() // a renewal that arrived after the nack would lease the job again
	defer j.lease.mu.Unlock()
	err := j.queue.client.post(ctx, "/queue/nack", body, nil)
	if err == nil {
		j.finish()
	}
	return err
}

// Extend lets the lease end after d from now on.
func (j *Job) Extend(ctx context.Context, d time.Duration) error {
	j.lease.mu.Lock()
	defer j.lease.mu.Unlock()
	return j.lease.renew(ctx, d)
}

func (j *Job) fields() fields { return fields{"key": j.queue.name, "id": j.attemptID} }

func (j *Job) begin(ctx context.Context) error {
	j.lease.extend = func(ctx context.Context, ttl time.Duration) error {
		return j.queue.client.renew(ctx, "/queue/extend", j.fields().with("lease", ttl), ttl)
	}
	return j.lease.begin(ctx, j.sent, j.left)
}

func (j *Job) finish() {
	j.isSealed.Store(true)
	j.isDone.Store(true)
	j.lease.end()
}

// report logs an error, unless it is nil.
func (j *Job) report(what string, err error) {
	if err != nil {
		j.queue.client.report(what, err, "queue", j.queue.name, "job", j.ID, "attempt", j.Attempt)
	}
}
