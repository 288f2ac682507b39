package insi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// deadCheckInterval is how often a wait for a result checks the job, since no watch shows queues.
const deadCheckInterval = time.Second

// maxResultWaits bounds the long polls for results. Further waits have only the checks.
const maxResultWaits = 100

const maxChildResult = 256 << 10 // the cluster's limit, in bytes of JSON

// A JobError is the result of a job that has become a dead letter. It matches [ErrJobFailed].
type JobError struct {
	ID   string
	Text string // why its last attempt has failed, if that is known
}

func (e *JobError) Error() string { return fmt.Sprintf("insi: job %s has failed: %s", e.ID, e.Text) }

// Unwrap returns [ErrJobFailed].
func (e *JobError) Unwrap() error { return ErrJobFailed }

// SetResult sets the value that commits with the ack, if the queue has [WithResults]. Without the call,
// the result is empty. If the cluster cannot store the value, the client logs that, and the job commits
// without it. During a step, the call fails the attempt, because a later run would skip it.
//
// The parent of a child gets the value as a JSON string, or null without the call; see [Job.Call]. A
// child becomes a dead letter if its result is not UTF-8, or has more than 256 KiB.
func (j *Job) SetResult(value []byte) {
	_ = j.SetJSONResult(value) // it has logged its error
}

// SetJSONResult is [Job.SetResult] for anything that marshals to JSON. A string or []byte stays as it
// is. Return the error from the handler.
func (j *Job) SetJSONResult(result any) (err error) {
	switch {
	case j.isSealed.Load():
		err = fmt.Errorf("%w: %w", ErrBadRequest, errSealed)
	case !j.steps.checkOutsideSteps("SetResult came", "return the value from the step"):
		return j.steps.checkComplete()
	default:
		if err = j.storeResult(result); err != nil && j.isChild() { // another attempt would only repeat the work
			return j.failIfFatal(j.ctx, fatalError{fmt.Errorf("the result cannot reach the job's parent: %w", err)})
		}
	}
	j.report("a result is not stored", err)
	return err
}

func (j *Job) storeResult(result any) (err error) {
	value, isBytes := asBytes(result)
	forParent := j.forParent
	if isBytes && j.isChild() {
		forParent, err = marshal(string(value))
	} else if !isBytes {
		if value, err = marshal(result); j.isChild() {
			forParent = value
		}
	}
	if len(forParent) > maxChildResult {
		err = misuse("it has more than 256 KiB; store it as a blob")
	}
	if err == nil {
		j.result, j.forParent = bytes.Clone(value), forParent
	}
	return err
}

// Result waits for the result of a job; see [WithResults]. It returns [ErrJobOpen] if the job is
// not done after wait, and a [*JobError] if it is a dead letter. It returns [ErrNotFound] for a job
// that is unknown, that was removed, or whose result has expired or was not stored.
func (q *Queue) Result(ctx context.Context, id string, wait time.Duration) (Entry, error) {
	end := time.Now().Add(time.Duration(q.client.allowTiny("wait", wait)))
	entry, err := q.findResult(ctx, id)
	for err == ErrJobOpen && time.Now().Before(end) {
		select {
		case q.client.resultWaits <- struct{}{}:
			entry, err = q.pollResult(ctx, id, end)
			<-q.client.resultWaits
			return entry, err
		default:
			q.client.sleep(ctx, min(time.Until(end), deadCheckInterval))
			entry, err = q.findResult(ctx, id)
		}
	}
	return entry, err
}

// pollResult waits with long polls.
func (q *Queue) pollResult(ctx context.Context, id string, end time.Time) (Entry, error) {
	for {
		began, wait := time.Now(), min(max(time.Until(end), time.Millisecond), deadCheckInterval)
		it := item{Key: q.resultKey(id)}
		path := fmt.Sprintf("/cache/get?key=%s&wait=%.3f", url.QueryEscape(it.Key), wait.Seconds())
		switch _, err := q.client.do(ctx, &request{method: http.MethodGet, path: path, wait: wait}, &it); {
		case err == nil:
			return it.entry(OfCache)
		case isOutage(err) || ctx.Err() != nil:
			return Entry{}, err
		}
		q.client.sleep(ctx, wait-time.Since(began)) // a poll may be refused, as beyond a limit
		if entry, err := q.findResult(ctx, id); err != ErrJobOpen || !time.Now().Before(end) {
			return entry, err
		}
	}
}

func (q *Queue) resultKey(id string) string { return q.name + "/result/" + id }

// findResult reads the places of a job in the order in which it passes them. It does so twice,
// because a retry moves a dead letter the other way.
func (q *Queue) findResult(ctx context.Context, id string) (Entry, error) {
	isMissing := func(err error) bool { return isAny(err, ErrNotFound, ErrQueueNotFound, ErrKeyTooLong) }
	for range 2 {
		if _, err := q.item(ctx, id, false); err == nil {
			return Entry{}, ErrJobOpen
		} else if !isMissing(err) {
			return Entry{}, err
		}
		if entry, err := q.client.Cache().Get(ctx, q.resultKey(id)); !isMissing(err) {
			return entry, err
		}
		listed, err := q.listed(ctx)
		if err != nil {
			return Entry{}, err
		}
		if listed.Dead == "" {
			continue
		}
		if letter, err := q.client.Queue(listed.Dead).item(ctx, id, false); err == nil {
			return Entry{}, &JobError{id, letter.Error}
		} else if !isMissing(err) {
			return Entry{}, err
		}
	}
	return Entry{}, fmt.Errorf("%w: the queue %q has neither the job %s nor its result", ErrNotFound, q.name, id)
}

// commitWithResults commits a transaction with the results of the jobs that it acknowledges. It
// leaves out a result that the cluster refuses.
func (tx *Tx) commitWithResults(ctx context.Context, jobs []*Job) (Commit, error) {
	whole := &Tx{client: tx.client, calls: tx.calls[:len(tx.calls):len(tx.calls)], ticket: tx.ticket}
	for _, job := range jobs {
		whole.CacheSet(job.queue.resultKey(job.ID), job.result, job.queue.results)
	}
	var commit Commit
	send := func() (err error) {
		if err = tx.checkMayAck(); err == nil {
			commit, err = whole.commit(ctx)
		}
		return err
	}
	var err error
	if job := tx.firstAcked(); job != nil {
		err = job.persist(ctx, send)
	} else {
		err = send()
	}
	if err == nil {
		commit.Results = commit.Results[:min(len(commit.Results), len(tx.calls))]
		return commit, nil
	}
	var refusal *Error
	if len(jobs) == 0 || errors.Is(err, ErrUnavailable) || !errors.As(err, &refusal) {
		return commit, err
	}
	refused, others := jobs, []*Job(nil) // an error without a call may concern any of them
	if at := refusal.Call - len(tx.calls); at >= 0 && at < len(jobs) {
		refused, others = jobs[at:at+1], append(jobs[:at:at], jobs[at+1:]...)
	} else if refusal.Call >= 0 {
		return commit, err
	}
	if commit, err = tx.commitWithResults(ctx, others); err == nil {
		for _, job := range refused {
			job.report("a job is done without its result", refusal)
		}
	}
	return commit, err
}
