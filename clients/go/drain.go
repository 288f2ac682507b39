package insi

// This file has the code of insitest.Drain. Its times are Unix milliseconds, as in a journal.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"time"

	"insi.internal/insi/internal/hook"
)

const (
	drainRounds = 10_000
	batchPause  = 2 * time.Millisecond
	sameEnd     = 1000.0                  // a wait that an unrelated signal has woken keeps its end about this well
	maybeLonger = maxDelay - 24*time.Hour // a longer pause postpones its job several times
)

func init() { hook.Drain = drain }

type drainer struct {
	client   *Client
	handlers map[*Queue]func(context.Context, *Job) error
	queues   []*Queue // by name, so that a test runs the same way each time
	retries  bool

	skipped float64
	known   map[string]knownEnd // by job
}

// A delayedJob will become ready by itself.
type delayedJob struct {
	queue      *Queue
	id         string
	end        float64
	hasJournal bool
}

// A knownEnd is the real end of a delay, and the time that was skipped before the delay began.
type knownEnd struct{ end, skipped float64 }

func drain(ctx context.Context, c *Client, handlers map[*Queue]func(context.Context, *Job) error, retries bool) error {
	ctx, leave, err := c.workers.enter(c.tracer.Detach(ctx))
	if err != nil {
		return err
	}
	defer leave()
	for q, handle := range handlers {
		if q == nil || handle == nil {
			return misuse("Drain has got a nil queue or handler")
		}
		if err := q.Create(ctx); err != nil { // a test may have emptied the tenant since the settings were applied
			return err
		}
	}
	d := drainer{client: c, handlers: handlers, retries: retries, known: map[string]knownEnd{}}
	d.queues = slices.SortedFunc(maps.Keys(handlers), func(a, b *Queue) int { return cmp.Compare(a.name, b.name) })
	for range drainRounds {
		if hasWork, err := d.round(ctx); err != nil || !hasWork {
			return err
		}
	}
	return fmt.Errorf("insi: jobs remain after %d rounds of Drain", drainRounds)
}

// round asks its questions in an order that misses no job which becomes ready between two of them.
func (d *drainer) round(ctx context.Context) (hasWork bool, _ error) {
	if hasRun, err := d.runReady(ctx); hasRun || err != nil {
		return true, err
	}
	delayed, err := d.delayedJobs(ctx)
	if err != nil {
		return false, err
	}
	for batch, err := range d.client.Batches(ctx, "") { // the cluster ends a batch a moment after its last part
		if err != nil {
			return false, err
		}
		if !batch.Ended && batch.State != BatchFilling && (batch.Open == 0 || batch.State == BatchCancelled) {
			d.client.sleep(ctx, batchPause)
			return true, nil
		}
	}
	if hasRun, err := d.runReady(ctx); hasRun || err != nil || len(delayed) == 0 {
		return hasRun, err
	}
	for _, q := range d.queues {
		if jobs, err := q.Length(ctx); err != nil || jobs.Ready > 0 && (jobs.Paused || jobs.ResumesIn > 0) {
			return false, err
		}
	}
	return true, d.skipFirst(ctx, delayed)
}

// runReady runs up to one job of each queue.
func (d *drainer) runReady(ctx context.Context) (hasRun bool, _ error) {
	for _, q := range d.queues {
		consumer, err := consumerName(q.consumer)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return false, err
		}
		jobs, err := q.pop(ctx, waiter{q.client, ctx, time.Now()}, 1, consumer)
		if errors.Is(err, ErrQueueEmpty) {
			continue
		} else if err != nil {
			return false, err
		}
		hasRun = true
		jobs[0].work(ctx, &feeder{dispatcher: newDispatcher(1)}, newOverdueJobs(1), nil, q.screened(d.handlers[q]))
		if failure := jobs[0].reported.Load(); failure != nil && !d.retries {
			return false, *failure
		}
	}
	return hasRun, nil
}

func (d *drainer) delayedJobs(ctx context.Context) (all []delayedJob, _ error) {
	type listed struct {
		Job          string
		Due          seconds
		JournalBytes int `json:"journal_bytes"`
	}
	for _, q := range d.queues {
		query := url.Values{"key": {q.name}, "state": {string(Delayed)}, "values": {"false"}}
		for it, err := range pages[listed](ctx, q.client, "/queue/items", query, 0) {
			if err != nil {
				return nil, err
			}
			due := time.Duration(it.Due)
			job := delayedJob{q, it.Job, float64(time.Now().Add(due).UnixMilli()), it.JournalBytes > 0}
			if due > maybeLonger {
				end, err := job.endOfPause(ctx)
				if err != nil {
					return nil, err
				}
				job.end = max(job.end, end)
			}
			if !math.IsInf(job.end, 1) { // a call without a timeout ends only with its children
				all = append(all, job)
			}
		}
	}
	return all, nil
}

// endOfPause returns 0 unless the job has stopped at a pause.
func (j delayedJob) endOfPause(ctx context.Context) (float64, error) {
	if !j.hasJournal {
		return 0, nil
	}
	var page struct {
		Data []struct{ Journal []journalEntry }
	}
	query := url.Values{"key": {j.queue.name}, "job": {j.id}, "values": {"false"}, "journal": {"true"}}
	if err := j.queue.client.get(ctx, "/queue/items", query, &page); err != nil || len(page.Data) == 0 {
		return 0, err
	}
	return newJournal(page.Data[0].Journal).endOfPause()
}

// endOf returns when a delay would end if all skipped time had passed.
func (d *drainer) endOf(job delayedJob) float64 {
	if math.Abs(d.known[job.id].end-job.end) > sameEnd {
		d.known[job.id] = knownEnd{job.end, d.skipped}
	}
	return d.known[job.id].end + d.known[job.id].skipped
}

func (d *drainer) skipFirst(ctx context.Context, delayed []delayedJob) error {
	first := slices.MinFunc(delayed, func(a, b delayedJob) int { return cmp.Compare(d.endOf(a), d.endOf(b)) })
	d.skipped = max(d.skipped, d.endOf(first)-float64(time.Now().UnixMilli()))
	delete(d.known, first.id)
	end, err := first.endOfPause(ctx)
	if err == nil && end > 0 && end <= first.end+sameEnd { // a retry's delay may end before the pause does
		err = first.queue.SignalWith(ctx, first.id, skipSignal, true, SignalOptions{Optional: true})
	}
	if err == nil {
		_, err = first.queue.Now(ctx, first.id)
	}
	return err
}
