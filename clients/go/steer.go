package insi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"strconv"
	"time"
)

// A QueueLength counts the jobs of a queue.
type QueueLength struct {
	Ready, Leased, Delayed int
	Oldest                 time.Duration // the longest time for which a job has been ready; 0 if that is not known
	Paused                 bool
	Blocked                int           // they wait for an earlier job with their order key
	OldestBlocked          time.Duration // for which the first of those has been blocked; 0 if that is not known
	ResumesIn              time.Duration // until the next job may start, while a rate limit or PauseFor holds jobs back
}

// A QueueInfo is a queue with its counters and settings. A setting that it does not have is zero.
type QueueInfo struct {
	Name string
	QueueLength
	Lease         time.Duration
	MaxAttempts   int
	Dead          string
	DeadIsDefault bool // Dead is not a setting, but "<name>~dead", which its first dead letter has created
	MaxLeased     int
	OrderByTopic  bool
	MaxLength     int
	ExpireAfter   time.Duration
	RateLimit     int
	RatePer       time.Duration
	FairMaxLeased int
	FairRateLimit int
	FairRatePer   time.Duration
	KeepRuns      time.Duration
	Discarded     int    // jobs that have expired, and were deleted because the queue had no Dead
	topics        string // in JSON, so that programs can compare a QueueInfo

	Pushed, Completed int64
	Failed            int64         // attempts that were nacked, or whose lease has ended
	LastCompleted     time.Duration // since the last completion; 0 before the first
	RunSeconds        float64       // from pop to ack, summed over TimedRuns jobs; a Duration could overflow
	TimedRuns         int64
	Waiting           int // pops that wait now; a busy worker has none
}

// Topics returns the topics of a consumer group; see [WithTopics].
func (q QueueInfo) Topics() (topics []string) {
	_ = json.Unmarshal([]byte(q.topics), &topics) // other queues have no text
	return topics
}

type listedQueue struct {
	Key, Dead                        string
	Length, Leased, Delayed, Blocked int
	Discarded                        int
	Oldest, Lease                    seconds
	Paused                           bool
	DeadIsDefault                    bool    `json:"dead_is_default"`
	MaxAttempts                      int     `json:"max_attempts"`
	MaxLeased                        int     `json:"max_leased"`
	OrderByTopic                     bool    `json:"order_by_topic"`
	MaxLength                        int     `json:"max_length"`
	ExpireAfter                      seconds `json:"expire_after"`
	OldestBlocked                    seconds `json:"oldest_blocked"`
	RateLimit                        int     `json:"rate_limit"`
	RatePer                          seconds `json:"rate_per"`
	FairMaxLeased                    int     `json:"fair_max_leased"`
	FairRateLimit                    int     `json:"fair_rate_limit"`
	FairRatePer                      seconds `json:"fair_rate_per"`
	KeepRuns                         seconds `json:"keep_runs"`
	ResumesIn                        seconds `json:"resumes_in"`
	Topics                           json.RawMessage

	Pushed, Completed, Failed int64
	LastCompleted             seconds `json:"last_completed"`
	RunSeconds                float64 `json:"run_seconds"`
	TimedRuns                 int64   `json:"timed_runs"`
	Waiting                   int
}

func (q listedQueue) length() QueueLength {
	return QueueLength{q.Length, q.Leased, q.Delayed, time.Duration(q.Oldest), q.Paused, q.Blocked,
		time.Duration(q.OldestBlocked), time.Duration(q.ResumesIn)}
}

func (q listedQueue) info() QueueInfo {
	return QueueInfo{q.Key, q.length(), time.Duration(q.Lease), q.MaxAttempts, q.Dead, q.DeadIsDefault,
		q.MaxLeased, q.OrderByTopic, q.MaxLength, time.Duration(q.ExpireAfter), q.RateLimit, time.Duration(q.RatePer),
		q.FairMaxLeased, q.FairRateLimit, time.Duration(q.FairRatePer),
		time.Duration(q.KeepRuns), q.Discarded, string(q.Topics), q.Pushed, q.Completed, q.Failed,
		time.Duration(q.LastCompleted), q.RunSeconds, q.TimedRuns, q.Waiting}
}

// Queues yields the queues whose names begin with prefix. An error is the last item.
func (c *Client) Queues(ctx context.Context, prefix string) iter.Seq2[QueueInfo, error] {
	queues := pages[listedQueue](ctx, c, "/queue/list", url.Values{"prefix": {prefix}}, 0)
	return convert(queues, func(q listedQueue) (QueueInfo, error) { return q.info(), nil })
}

// listed returns the queue as the cluster has it, or the zero value.
func (q *Queue) listed(ctx context.Context) (listedQueue, error) {
	var list struct{ Data []listedQueue }
	err := q.client.getSmall(ctx, "/queue/list", url.Values{"prefix": {q.name}, "limit": {"1"}}, &list)
	if err != nil || len(list.Data) == 0 || list.Data[0].Key != q.name {
		return listedQueue{}, err
	}
	return list.Data[0], nil
}

// Length counts the jobs. A queue that does not exist has none. The other calls that show or steer
// jobs return [ErrQueueNotFound] for it. [Client.Queues] also has the counters, such as Completed.
func (q *Queue) Length(ctx context.Context) (QueueLength, error) {
	var found listedQueue
	err := q.client.getSmall(ctx, "/queue/length", url.Values{"key": {q.name}}, &found)
	if errors.Is(err, ErrQueueNotFound) {
		err = nil
	}
	return found.length(), err
}

// A State says where a job is.
type State string

// These are the states of a job.
const (
	Ready   State = "ready"   // it can be popped now
	Leased  State = "leased"  // a consumer holds it
	Delayed State = "delayed" // it becomes available later
	Blocked State = "blocked" // it waits for an earlier job with its order key
)

// ItemsOptions are the options of [Queue.Items].
type ItemsOptions struct {
	State    State // Ready by default
	NoValues bool  // leave the values out
	// OrderKey selects the jobs with this key, the one that holds it first. State is then by default any.
	OrderKey string
}

// An Item is a job as a list shows it.
type Item struct {
	ID       string
	State    State
	Value    []byte
	Size     int // of the value, also if that is left out
	Attempts int
	Priority int
	Age      time.Duration // since the push; 0 for a job of a release before 0.4.0
	Due      time.Duration // until the lease or delay ends
	Error    string        // why the last attempt has failed
	Origin   string        // the queue that a dead letter came from
	OrderKey string
	FairKey  string
	Batch    string  // the name of the batch that it is an open part of
	Consumer string  // the worker that holds a leased job; see [WithConsumer]
	Headers  Headers // nil with [ItemsOptions.NoValues]
}

// Text returns the value as a string.
func (it Item) Text() string { return string(it.Value) }

type listedItem struct {
	item
	Job, Error, From, Consumer, Batch string
	State                             State // only if it was asked for by its id or order key
	Bytes, Attempts, Priority         int
	OrderKey                          string `json:"order_key"`
	FairKey                           string `json:"fair_key"`
	Age, Due                          seconds
	Headers                           Headers
}

func (it listedItem) in(state State) (Item, error) {
	entry, err := it.entry(OfValues)
	return Item{ID: it.Job, State: state, Value: entry.Value, Size: it.Bytes, Attempts: it.Attempts,
		Age: time.Duration(it.Age), Due: time.Duration(it.Due), Error: it.Error, Origin: it.From,
		Priority: it.Priority, OrderKey: it.OrderKey, FairKey: it.FairKey, Batch: it.Batch,
		Consumer: it.Consumer, Headers: it.Headers}, err
}

// Items yields the jobs of a state, in the order in which they will come. A job that changes its
// place during the loop may be missed, or come twice. An error is the last item.
func (q *Queue) Items(ctx context.Context, options ItemsOptions) iter.Seq2[Item, error] {
	state := options.State
	query := url.Values{"key": {q.name}, "values": {strconv.FormatBool(!options.NoValues)}}
	if options.OrderKey == "" {
		state = cmp.Or(state, Ready)
	} else {
		query.Set("order_key", options.OrderKey)
	}
	if state != "" {
		query.Set("state", string(state))
	}
	items := pages[listedItem](ctx, q.client, "/queue/items", query, 0)
	return convert(items, func(it listedItem) (Item, error) { return it.in(cmp.Or(it.State, state)) })
}

// Item returns the job of an id, in whichever state, or [ErrNotFound] if the queue does not have it.
func (q *Queue) Item(ctx context.Context, id string) (Item, error) {
	return q.item(ctx, id, true)
}

func (q *Queue) item(ctx context.Context, id string, hasValue bool) (Item, error) {
	var page struct{ Data []listedItem }
	query := url.Values{"key": {q.name}, "job": {id}, "values": {strconv.FormatBool(hasValue)}}
	if err := q.client.getSmall(ctx, "/queue/items", query, &page); err != nil {
		return Item{}, err
	}
	if len(page.Data) == 0 {
		return Item{}, fmt.Errorf("%w: the queue %q has no job %s", ErrNotFound, q.name, id)
	}
	return page.Data[0].in(page.Data[0].State)
}

// Move moves jobs to the end of another queue, where their attempts start again. It takes several
// writes for many jobs, and returns how many it has moved, even with an error. Without ids it moves
// nothing.
func (q *Queue) Move(ctx context.Context, to string, ids ...string) (int, error) {
	return q.steer(ctx, "/queue/move", fields{"key": q.name, "to": to}, ids)
}

// Now makes delayed and leased jobs ready, and returns their number. They keep their attempts.
func (q *Queue) Now(ctx context.Context, ids ...string) (int, error) {
	return q.Move(ctx, q.name, ids...)
}

// MoveAll is Move for all ready jobs, and those that are blocked behind them. It ends once as many
// have moved as it found at first, even if more arrive.
func (q *Queue) MoveAll(ctx context.Context, to string) (int, error) {
	return q.moveAll(ctx, fields{"key": q.name, "to": to})
}

// Retry moves dead letters back to the queues that they came from, as Move does. Without ids it
// moves nothing.
func (q *Queue) Retry(ctx context.Context, ids ...string) (int, error) {
	return q.steer(ctx, "/queue/move", fields{"key": q.name}, ids)
}

// RetryAll is Retry for all ready jobs, and ends as MoveAll does.
func (q *Queue) RetryAll(ctx context.Context) (int, error) {
	return q.moveAll(ctx, fields{"key": q.name})
}

// Remove deletes jobs in whichever state, and returns how many of them the queue had.
func (q *Queue) Remove(ctx context.Context, ids ...string) (int, error) {
	return q.steer(ctx, "/queue/remove", fields{"key": q.name}, ids)
}

// Purge deletes all jobs at once. The settings stay.
func (q *Queue) Purge(ctx context.Context) error {
	return q.client.post(ctx, "/queue/purge", fields{"key": q.name}, nil)
}

// Pause lets the queue hand out no jobs until Resume. Pushes continue, and running jobs finish.
func (q *Queue) Pause(ctx context.Context) error { return q.setPaused(ctx, true) }

// PauseFor lets the queue hand out no jobs for this long. Of two such pauses, the later end counts.
func (q *Queue) PauseFor(ctx context.Context, d time.Duration) error {
	body := fields{"key": q.name, "pause_for": q.client.allowTiny("pause", d), "create": false}
	return q.client.post(ctx, "/queue/new", body, nil)
}

// Resume ends a pause, also one of PauseFor.
func (q *Queue) Resume(ctx context.Context) error { return q.setPaused(ctx, false) }

func (q *Queue) setPaused(ctx context.Context, paused bool) error {
	return q.client.post(ctx, "/queue/new", fields{"key": q.name, "paused": paused, "create": false}, nil)
}

func (q *Queue) moveAll(ctx context.Context, body fields) (int, error) {
	left, err := q.Length(ctx)
	if err != nil {
		return 0, err
	}
	rest := left.Ready + left.Blocked
	moved, err := q.client.postInSteps(ctx, "/queue/move", body, func(count int, more bool) bool {
		rest -= count
		return more && rest > 0
	})
	blocked := min(max(rest, 0), left.Blocked)
	if err == nil && left.Delayed+left.Leased+blocked > 0 {
		q.client.warn("only ready jobs have moved", "queue", q.name,
			"delayed", left.Delayed, "leased", left.Leased, "blocked", blocked)
	}
	return moved, err
}

// steer sends ids in parts. A job that was moved is not named again, because it may be back.
func (q *Queue) steer(ctx context.Context, path string, body fields, ids []string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	body["jobs"] = ids[:min(len(ids), maxJobsPerCall)]
	return q.client.postInSteps(ctx, path, body, func(count int, more bool) bool {
		if !more {
			count = maxJobsPerCall
		}
		ids = ids[min(len(ids), count):]
		body["jobs"] = ids[:min(len(ids), maxJobsPerCall)]
		return len(ids) > 0
	})
}
