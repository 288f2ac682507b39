package insi

import (
	"context"
	"fmt"
	"iter"
	"net/url"
	"time"
)

// An Outcome says how a run has ended.
type Outcome string

// These are the outcomes of a run.
const (
	RunFailed    Outcome = "failed"    // the attempt got a nack, or its lease has ended
	RunCompleted Outcome = "completed" // the job was acknowledged
	RunRestarted Outcome = "restarted" // it began again; see [Job.Restart]
	RunDead      Outcome = "dead"      // it became a dead letter
	RunExpired   Outcome = "expired"   // it waited for longer than [WithExpireAfter] allows
	RunRemoved   Outcome = "removed"
	RunMoved     Outcome = "moved"
	RunCancelled Outcome = "cancelled" // its batch was cancelled
)

// A Run is the record that an attempt has failed, or that a job has left its queue.
type Run struct {
	Job      string // the job's id
	Outcome  Outcome
	Attempt  int // 0 if the job was never popped
	Consumer string
	Error    string
	EndedAgo time.Duration // since the run's end
	Held     time.Duration // from the pop to the end; 0 if that is not known
	Age      time.Duration // since the push; 0 if that is not known
	Value    []byte        // nil if only a Preview was kept
	Preview  []byte        // the beginning of the value, in place of Value and Headers; otherwise nil
	Size     int           // of the whole value
	Priority int
	OrderKey string
	FairKey  string
	Headers  Headers
	Journal  []RunEntry // the newest steps and signals of a job that has left or restarted
}

// A RunEntry is a step or a signal in the journal of a [Run].
type RunEntry struct {
	Step   string
	Signal string
	Error  string // the first line of an error, for the steps "#try N NAME" and "#failed NAME"
	Unread bool   // no wait has taken this signal
}

// Text returns the value as a string. It is empty if only a Preview was kept.
func (r Run) Text() string { return string(r.Value) }

type listedRun struct {
	listedItem
	Outcome  Outcome
	Attempt  int
	EndedAgo seconds `json:"ended_ago"`
	Held     seconds
	Preview  *string
	Journal  []struct {
		RunEntry
		Value string
	}
}

func (r listedRun) run() (Run, error) {
	it, err := r.in("")
	run := Run{Job: it.ID, Outcome: r.Outcome, Attempt: r.Attempt, Consumer: it.Consumer, Error: it.Error,
		EndedAgo: time.Duration(r.EndedAgo), Held: time.Duration(r.Held), Age: it.Age, Value: it.Value,
		Size: it.Size, Priority: it.Priority, OrderKey: it.OrderKey, FairKey: it.FairKey, Headers: it.Headers}
	for _, entry := range r.Journal {
		entry.Error = errorText(entry.Value)
		run.Journal = append(run.Journal, entry.RunEntry)
	}
	if r.Preview != nil {
		run.Value = nil
		run.Preview, err = decodeValue(*r.Preview, r.Encoding)
	}
	return run, err
}

// Runs yields the past runs of a queue with [WithKeepRuns], the newest first. Old runs make space for
// new ones, so a job without runs may have run before [Queue.OldestRun]. An error is the last item.
func (q *Queue) Runs(ctx context.Context) iter.Seq2[Run, error] {
	return q.runs(ctx, url.Values{"key": {q.name}})
}

// RunsOfJob is like [Queue.Runs] for the job with this id. An empty id is an [ErrBadRequest].
func (q *Queue) RunsOfJob(ctx context.Context, id string) iter.Seq2[Run, error] {
	return q.runs(ctx, url.Values{"key": {q.name}, "job": {id}})
}

func (q *Queue) runs(ctx context.Context, query url.Values) iter.Seq2[Run, error] {
	return convert(pages[listedRun](ctx, q.client, "/queue/runs", query, 0), listedRun.run)
}

// OldestRun returns the time since the end of the oldest run that the queue has kept, or
// [ErrNotFound] if it has none.
func (q *Queue) OldestRun(ctx context.Context) (time.Duration, error) {
	var page struct{ Oldest *seconds }
	if err := q.client.getSmall(ctx, "/queue/runs", url.Values{"key": {q.name}, "limit": {"1"}}, &page); err != nil {
		return 0, err
	}
	if page.Oldest == nil {
		return 0, fmt.Errorf("%w: the queue %q has no runs", ErrNotFound, q.name)
	}
	return time.Duration(*page.Oldest), nil
}
