package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"insi.internal/insi"
	"insi.internal/insi/insitest"
)

func (r request) run(on int64, op string) (any, error) {
	if r.Deadline != 0 {
		var cancel context.CancelFunc
		r.ctx, cancel = context.WithTimeout(r.ctx, r.Deadline.duration())
		defer cancel()
	}
	if r.Within != nil {
		ctx, span := r.Within.start(r.ctx)
		defer span.End()
		r.ctx = ctx
	}
	switch kind, call, _ := strings.Cut(op, "."); {
	case op == "spans":
		return spans(), nil
	case op == "job.headers":
		return kept[*insi.Job](on).Headers, nil
	case op == "job.fair_key":
		return known(kept[*insi.Job](on).FairKey), nil
	case op == "job.data":
		return readData(kept[*insi.Job](on).Decode)
	case op == "tx.drop":
		addCalls(kept[*insi.Client](on).Tx(), r.Calls)
		return nil, nil
	case op == "tx.discard":
		addCalls(kept[*insi.Client](on).Tx(), r.Calls).Discard()
		return nil, nil
	case op == "connect":
		return nil, r.connect()
	case op == "clock":
		clockShift.Store(int64(time.Until(time.UnixMilli(r.Now))))
		return nil, nil
	case op == "source":
		var source io.Reader = bytes.NewReader(r.Value)
		_, err := io.CopyN(io.Discard, source, r.Skip)
		if r.Stream {
			source = io.MultiReader(source)
		}
		r.keep(source)
		return nil, err
	case op == "stop":
		if stop, ok := stops.Load(on); ok {
			stop.(context.CancelFunc)()
		}
		return nil, nil
	case op == "close" || call == "close":
		return nil, kept[io.Closer](on).Close()
	case slices.Contains([]string{"list", "get_many", "delete_prefix"}, cmp.Or(call, op)) && kind != "blobs":
		return r.space(kept[*insi.Client](on), kind, cmp.Or(call, op))
	case call == "":
		return r.client(kept[*insi.Client](on), op)
	case op == "cache.get" && r.Stale:
		return r.entry(kept[*insi.Client](on).Stale().Cache().Get(r.ctx, r.Key))
	case kind == "cache":
		return r.cache(kept[*insi.Client](on).Cache(), call)
	case kind == "counter":
		return r.counter(kept[*insi.Client](on).Counter(r.Key), call)
	case kind == "blobs":
		return r.blobs(kept[*insi.Client](on).Blobs(), call)
	case kind == "admin":
		return r.admin(kept[*insi.Client](on).Admin(), call)
	case kind == "queue":
		return r.queue(kept[queue](on), call)
	case kind == "batch":
		return r.batch(kept[*insi.JobBatch](on), call)
	case op == "job.batch":
		batch := kept[*insi.Job](on).Batch
		if r.keep(batch); batch == nil {
			return nil, nil
		}
		return object{"name": batch.Name()}, nil
	case op == "job.ack":
		if r.Result != nil {
			kept[*insi.Job](on).SetResult(r.Result)
		}
		return nil, kept[*insi.Job](on).Ack(r.ctx)
	case op == "job.postpone":
		return nil, kept[*insi.Job](on).Postpone(r.ctx, r.Delay.duration())
	case op == "job.fail":
		return nil, kept[*insi.Job](on).Fail(r.ctx, errors.New(r.Error))
	case op == "job.nack":
		var cause error
		if r.Error != "" {
			cause = errors.New(r.Error)
		}
		return nil, kept[*insi.Job](on).Nack(r.ctx, r.Delay.duration(), cause)
	case op == "job.id":
		return known(kept[*insi.Job](on).ID), nil
	case op == "job.extend":
		return nil, kept[*insi.Job](on).Extend(r.ctx, r.Lease.duration())
	case op == "lock.lost":
		return kept[*insi.Lock](on).Lost(), nil
	case op == "lock.release":
		return nil, kept[*insi.Lock](on).Release()
	case op == "mirror.read":
		values := object{}
		for key, content := range kept[*mirror](on).Snapshot() {
			values[key] = value(content)
		}
		return values, nil
	case op == "mirror.state":
		m := kept[*mirror](on)
		return object{"connected": m.Connected(), "changes": m.changes.Load()}, nil
	}
	return unknown(op)
}

func readData(decode func(any) error) (data any, err error) {
	err = decode(&data)
	return data, err
}

type mirror struct {
	*insi.Mirror
	changes atomic.Int64
}

func (m *mirror) count(changed <-chan struct{}) {
	for <-changed; m.Err() == nil; <-changed {
		changed = m.Changed()
		m.changes.Add(1)
	}
}

// A queue keeps its options, because the retry delay and the timeout only come with the work.
type queue struct {
	*insi.Queue
	with func(...insi.QueueOption) *insi.Queue
}

func (a arguments) conditions() (all []insi.Condition) {
	if a.Exists != nil {
		all = append(all, insi.IfExists(*a.Exists))
	}
	if a.OldValue != nil {
		all = append(all, insi.IfOldValue(*a.OldValue))
	}
	if a.Index != nil {
		all = append(all, insi.IfIndex(*a.Index))
	}
	if a.Lock != 0 {
		all = append(all, insi.IfLock(kept[*insi.Lock](a.Lock)))
	}
	return all
}

func unknown(op string) (any, error) {
	log.Fatalf("unknown op %q", op)
	return nil, nil
}

func (r request) connect() error {
	options := []insi.Option{insi.WithCA(r.CA)}
	if r.Endpoints != nil {
		options = append(options, insi.WithEndpoints(r.Endpoints...))
	}
	if r.Token != "" {
		options = append(options, insi.WithToken(r.Token))
	}
	if r.Timeout != 0 {
		options = append(options, insi.WithTimeout(r.Timeout.duration()))
	}
	if r.FollowLeader != nil {
		options = append(options, insi.WithFollowLeader(*r.FollowLeader))
	}
	if r.Merging != nil {
		options = append(options, insi.WithMerging(*r.Merging))
	}
	if r.Tracing != "" {
		options = append(options, tracingOption(r.Tracing))
	}
	db, err := insi.Connect(options...)
	r.keep(db)
	return err
}

func (r request) client(db *insi.Client, op string) (any, error) {
	ctx := r.ctx
	switch op {
	case "sign_token":
		token, err := db.SignToken(ctx, time.Hour, restrictions(r.Only)...)
		return token.Token, err
	case "call":
		var body any
		if r.Body != nil {
			body = r.Body
		}
		var result json.RawMessage
		err := db.Call(ctx, r.Path, body, &result)
		return result, err
	case "get":
		if r.Stale {
			return r.entry(db.Stale().Get(ctx, r.Key))
		}
		return r.entry(db.Get(ctx, r.Key))
	case "set":
		if conditions := r.conditions(); conditions != nil {
			return db.SetIf(ctx, r.Key, r.Value, conditions...)
		}
		return db.Set(ctx, r.Key, r.Value)
	case "create":
		return db.Create(ctx, r.Key, r.Value)
	case "append":
		return db.Append(ctx, r.Key, r.Value)
	case "cas":
		return db.CAS(ctx, r.Key, r.Old, r.Value)
	case "delete":
		if conditions := r.conditions(); conditions != nil {
			return db.DeleteIf(ctx, r.Key, conditions...)
		}
		return db.Delete(ctx, r.Key)
	case "queues":
		return collect(db.Queues(ctx, r.Prefix), func(queue insi.QueueInfo) any {
			shown := showLength(queue.QueueLength)
			shown["name"], shown["lease"] = queue.Name, known(queue.Lease.Seconds())
			shown["max_attempts"], shown["dead"] = known(queue.MaxAttempts), known(queue.Dead)
			shown["max_leased"], shown["order_by_topic"] = known(queue.MaxLeased), queue.OrderByTopic
			shown["max_length"], shown["expire_after"] = known(queue.MaxLength), known(queue.ExpireAfter.Seconds())
			shown["rate_limit"], shown["rate_per"] = known(queue.RateLimit), known(queue.RatePer.Seconds())
			shown["fair_max_leased"], shown["fair_rate_limit"] = known(queue.FairMaxLeased), known(queue.FairRateLimit)
			shown["fair_rate_per"] = known(queue.FairRatePer.Seconds())
			shown["discarded"], shown["keep_runs"] = queue.Discarded, known(queue.KeepRuns.Seconds())
			shown["pushed"], shown["completed"], shown["failed"] = queue.Pushed, queue.Completed, queue.Failed
			shown["run_seconds"], shown["timed_runs"] = queue.RunSeconds, queue.TimedRuns
			shown["last_completed"], shown["waiting"] = known(queue.LastCompleted.Seconds()), queue.Waiting
			shown["dead_is_default"] = queue.DeadIsDefault
			shown["topics"] = append([]string{}, queue.Topics()...)
			return shown
		})
	case "batch":
		r.keep(db.Batch(r.Name))
		return nil, nil
	case "batches":
		return collect(db.Batches(ctx, r.Prefix), showProgress)
	case "locks":
		return collect(db.Locks(ctx, r.Prefix), func(lock insi.LockInfo) any {
			holders := []object{}
			for _, one := range lock.Holders {
				holders = append(holders, object{"owner": one.Owner, "fence": one.Fence, "ttl": one.TTL.Seconds()})
			}
			return object{"key": lock.Key, "holders": holders, "waiting": lock.Waiting}
		})
	case "update":
		return r.entry(db.Update(ctx, r.Key, func(old insi.Entry) ([]byte, error) {
			answer, err := r.ask(object{"value": value(old.Value)}, nil, nil)
			return answer.Value, err
		}))
	case "queue":
		with := func(options ...insi.QueueOption) *insi.Queue {
			if r.Topics != nil {
				options = append(options, insi.WithTopics(*r.Topics...))
			}
			if r.RemoveTopics != nil {
				options = append(options, insi.WithoutTopics(r.RemoveTopics...))
			}
			if r.MaxLeased != nil {
				options = append(options, insi.WithMaxLeased(*r.MaxLeased))
			}
			if r.MaxLength != nil {
				options = append(options, insi.WithMaxLength(*r.MaxLength))
			}
			if r.ExpireAfter != nil {
				options = append(options, insi.WithExpireAfter(r.ExpireAfter.duration()))
			}
			if r.RateLimit != nil {
				options = append(options, insi.WithRateLimit(*r.RateLimit, r.RatePer.duration()))
			}
			if r.FairMaxLeased != nil {
				options = append(options, insi.WithFairMaxLeased(*r.FairMaxLeased))
			}
			if r.FairRateLimit != nil {
				options = append(options, insi.WithFairRateLimit(*r.FairRateLimit, r.FairRatePer.duration()))
			}
			if r.KeepRuns != nil {
				options = append(options, insi.WithKeepRuns(r.KeepRuns.duration()))
			}
			if r.NoDead {
				options = append(options, insi.WithNoDead())
			}
			if r.OrderByTopic != nil {
				options = append(options, insi.WithOrderByTopic(*r.OrderByTopic))
			}
			return db.Queue(r.Name, append(options, insi.WithLease(r.Lease.duration()), insi.WithDead(r.Dead),
				insi.WithMaxAttempts(r.MaxAttempts), insi.WithResults(r.Results.duration()))...)
		}
		r.keep(queue{with(), with})
		return nil, nil
	case "lock":
		return r.lock(db)
	case "tx":
		return r.commit(db)
	case "drain":
		r.Blind = true
		handlers := insitest.Handlers{}
		for _, id := range r.Queues {
			handlers[kept[queue](id).Queue] = r.handle
		}
		return nil, insitest.Drain(ctx, db, handlers, insitest.Options{Retry: r.Retry})
	case "publish":
		return db.PublishWith(ctx, r.Topic, r.eventData(), insi.PublishOptions{FollowUp: r.FollowUp, Headers: r.Headers})
	case "subscribe":
		return nil, r.subscribe(db)
	case "watch":
		return nil, r.watch(db)
	case "mirror":
		open := db.Mirror
		if r.Of == "cache" {
			open = db.Cache().Mirror
		}
		opened, err := open(ctx, r.Prefix)
		if err == nil {
			m := &mirror{Mirror: opened}
			go m.count(m.Changed())
			r.keep(m)
		}
		return nil, err
	case "rate_limit":
		rate, err := db.RateLimit(ctx, r.Key, int64(r.Limit), r.Per.duration())
		return object{"allowed": rate.Allowed, "remaining": rate.Remaining, "retry_after": rate.RetryAfter.Seconds()}, err
	case "throttle":
		return db.Throttle(ctx, r.Key, r.Limit, r.Per.duration(), r.Wait.duration())
	case "register":
		registration, err := db.Register(ctx, r.Key, r.Value, r.TTL.duration())
		r.keep(registration)
		return nil, err
	case "every":
		return nil, db.Every(ctx, r.Name, r.Interval.duration(), func(context.Context) error {
			_, err := r.ask(object{}, nil, nil)
			return err
		})
	}
	return unknown(op)
}

type reader interface {
	GetMany(context.Context, ...string) ([]insi.Entry, error)
	List(context.Context, string, insi.ListOptions) iter.Seq2[insi.Entry, error]
}

type space interface {
	reader
	DeletePrefix(context.Context, string) (int, error)
	DeleteAll(context.Context) (int, error)
}

func (r request) space(db *insi.Client, kind, op string) (any, error) {
	keys := map[string]space{op: db, "cache": db.Cache(), "counters": db.Counters()}[kind]
	var reads reader = keys
	if r.Stale {
		reads = map[string]reader{op: db.Stale(), "cache": db.Stale().Cache()}[kind]
	}
	switch op {
	case "list":
		options := insi.ListOptions{Start: string(r.Start), End: r.End, Reverse: r.Reverse, Limit: r.Limit}
		return collect(reads.List(r.ctx, r.Prefix, options), showEntry)
	case "delete_prefix":
		if r.All {
			return keys.DeleteAll(r.ctx)
		}
		return keys.DeletePrefix(r.ctx, r.Prefix)
	}
	entries, err := reads.GetMany(r.ctx, r.Keys...)
	shown := make([]any, len(entries))
	for i, entry := range entries {
		if entry.Exists() {
			shown[i] = showEntry(entry)
		}
	}
	return shown, err
}

func (r request) cache(cache insi.Cache, op string) (any, error) {
	ctx, ttl := r.ctx, r.TTL.duration()
	if r.Evict {
		cache = cache.Evictable()
	}
	switch op {
	case "get":
		return r.entry(cache.Get(ctx, r.Key))
	case "set":
		if conditions := r.conditions(); conditions != nil {
			return cache.SetIf(ctx, r.Key, r.Value, ttl, conditions...)
		}
		return cache.Set(ctx, r.Key, r.Value, ttl)
	case "create":
		return cache.Create(ctx, r.Key, r.Value, ttl)
	case "cas":
		return cache.CAS(ctx, r.Key, r.Old, r.Value, ttl)
	case "delete":
		if conditions := r.conditions(); conditions != nil {
			return cache.DeleteIf(ctx, r.Key, conditions...)
		}
		return cache.Delete(ctx, r.Key)
	case "touch":
		return found(true, false, cache.Touch(ctx, r.Key, ttl))
	case "add":
		return digits(cache.Add(ctx, r.Key, r.Amount, ttl))
	}
	return unknown(op)
}

func (r request) counter(counter insi.Counter, op string) (any, error) {
	switch op {
	case "get":
		return digits(counter.Get(r.ctx))
	case "add":
		return digits(counter.Add(r.ctx, r.Amount))
	case "take":
		return digits(counter.Take(r.ctx, r.Amount))
	case "set":
		return nil, counter.Set(r.ctx, r.Amount)
	case "delete":
		return nil, counter.Delete(r.ctx)
	}
	return unknown(op)
}

func (r request) queue(queue queue, op string) (any, error) {
	wait := cmp.Or(r.Wait, new(seconds)).duration()
	switch op {
	case "push":
		if r.Data != nil {
			id, err := queue.Typed[any]().Push(r.ctx, decoded[any](r.Data), r.pushOptions())
			return known(id), err
		}
		id, err := queue.PushWith(r.ctx, r.Value, r.pushOptions())
		return known(id), err
	case "create":
		return nil, queue.CreateWith(r.ctx, insi.CreateOptions{FollowUp: r.FollowUp})
	case "result", "result_data":
		entry, err := queue.Result(r.ctx, r.ID, wait)
		if errors.Is(err, insi.ErrJobOpen) {
			return nil, nil
		} else if err == nil && op == "result_data" {
			return readData(entry.Decode)
		}
		return object{"value": value(entry.Value)}, err
	case "schedule":
		times, err := insi.Cron(r.Cron, r.TZ, parseCron)
		if err != nil {
			return nil, err
		}
		return nil, queue.Schedule(r.ctx, r.Name, times, r.Value, r.pushOptions())
	case "now":
		return queue.Now(r.ctx, r.IDs...)
	case "signal":
		return nil, queue.SignalWith(r.ctx, r.ID, r.Name, r.Data, r.signalOptions())
	case "signal_by_key":
		return nil, queue.SignalByKey(r.ctx, r.OrderKey, r.Name, r.Data, r.signalOptions())
	case "cancel":
		wasRemoved, err := queue.Cancel(r.ctx, r.ID)
		return map[bool]string{true: "removed", false: "requested"}[wasRemoved], err
	case "pop":
		job, err := queue.Pop(r.ctx, wait)
		if errors.Is(err, insi.ErrQueueEmpty) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		r.keep(job)
		return object{"value": value(job.Value), "attempt": job.Attempt, "priority": job.Priority}, nil
	case "length":
		length, err := queue.Length(r.ctx)
		return showLength(length), err
	case "items":
		options := insi.ItemsOptions{State: insi.State(r.State), NoValues: r.Values != nil && !*r.Values,
			OrderKey: r.OrderKey}
		return collect(queue.Items(r.ctx, options), showItem)
	case "runs":
		return collect(queue.Runs(r.ctx), showRun)
	case "runs_of_job":
		return collect(queue.RunsOfJob(r.ctx, r.ID), showRun)
	case "oldest_run":
		oldest, err := queue.OldestRun(r.ctx)
		return found(oldest.Seconds(), nil, err)
	case "item":
		item, err := queue.Item(r.ctx, r.ID)
		return found(showItem(item), nil, err)
	case "retry":
		if r.IDs == nil {
			return queue.RetryAll(r.ctx)
		}
		return queue.Retry(r.ctx, r.IDs...)
	case "move":
		if r.IDs == nil {
			return queue.MoveAll(r.ctx, r.To)
		}
		return queue.Move(r.ctx, r.To, r.IDs...)
	case "remove":
		return queue.Remove(r.ctx, r.IDs...)
	case "purge":
		return nil, queue.Purge(r.ctx)
	case "pause":
		return nil, queue.Pause(r.ctx)
	case "pause_for":
		return nil, queue.PauseFor(r.ctx, r.Duration.duration())
	case "resume":
		return nil, queue.Resume(r.ctx)
	case "delete":
		return nil, queue.Delete(r.ctx)
	case "work":
		options := []insi.QueueOption{insi.WithJobTimeout(r.Timeout.duration()), insi.WithConsumer(r.Consumer)}
		if r.RetryDelay != nil {
			options = append(options, insi.WithRetryDelay(func(job *insi.Job) time.Duration {
				return r.RetryDelay.duration() * time.Duration(job.Attempt)
			}))
		}
		return nil, queue.with(options...).Work(r.ctx, r.Concurrency, r.handle)
	}
	return unknown(op)
}

func (r request) handle(ctx context.Context, job *insi.Job) error {
	with := withCurrent(ctx, object{"value": value(job.Value), "attempt": job.Attempt, "headers": job.Headers})
	if r.Events {
		event, err := job.Event()
		if err != nil {
			return err
		}
		with["event"] = showEvent(event)
	}
	var lost <-chan struct{}
	if !r.Blind {
		lost = ctx.Done()
	}
	answer, err := r.ask(with, lost, job.Stopping())
	if answer.Do != nil {
		answer, err = (&run{request: r, job: job, number: answer.Answer}).play(ctx, answer)
	}
	addCalls(job.Tx, answer.Calls)
	if answer.Unstorable {
		err = job.SetJSONResult(func() {})
	} else if answer.Result != nil {
		err = job.SetJSONResult(decoded[any](answer.Result))
	}
	return obey(ctx, job, answer, err)
}

// obey ends a handler or a step's function. err is the failure that the answer has asked for.
func obey(ctx context.Context, job *insi.Job, answer message, err error) error {
	restart(job, answer)
	switch {
	case answer.SetResult != nil:
		job.SetResult(answer.SetResult)
	case answer.Nack != nil:
		return job.Nack(ctx, answer.Nack.duration(), nil)
	case answer.Held != nil && answer.Client == 0:
		job.Tx.HoldsJob(job)
	case answer.Held != nil:
		tx := kept[*insi.Client](answer.Client).Tx().HoldsJob(job)
		if _, err := addCalls(tx, answer.Held).Commit(ctx); !answer.Ignore {
			return err
		}
	case answer.Ack:
		return job.Ack(context.WithoutCancel(ctx))
	case answer.Postpone != nil:
		return cmp.Or(job.Postpone(ctx, answer.Postpone.duration()), err)
	case answer.Dead != "":
		return job.Fail(ctx, errors.New(answer.Dead))
	case answer.Value != nil:
		job.SetResult(answer.Value)
	}
	return err
}

func (a arguments) pushOptions() insi.PushOptions {
	return insi.PushOptions{Delay: a.Delay.duration(), Priority: a.Priority, Unique: a.Unique,
		FollowUp: a.FollowUp, OrderKey: a.OrderKey, FairKey: a.FairKey, Headers: a.Headers, Once: a.Once}
}

func (a arguments) signalOptions() insi.SignalOptions {
	return insi.SignalOptions{Unique: a.Unique, Optional: a.Optional, Start: a.Start, Priority: a.Priority,
		FairKey: a.FairKey, Headers: a.Headers}
}

func (r request) lock(db *insi.Client) (any, error) {
	acquire, options := db.Lock, insi.LockOptions{TTL: r.TTL.duration(), Owner: r.Owner, Limit: r.Limit}
	if r.Wait != nil {
		if options.Wait = r.Wait.duration(); options.Wait == 0 {
			acquire = db.TryLock
		}
	}
	lock, err := acquire(r.ctx, r.Key, options)
	if err != nil {
		return nil, err
	}
	r.keep(lock)
	return object{"fence": lock.Fence}, nil
}

func (r request) commit(db *insi.Client) (any, error) {
	result, err := addCalls(db.Tx(), r.Calls).Commit(r.ctx)
	reads, ids, numbers := []any{}, []any{}, []string{}
	for i := 0; i < len(r.Calls) && err == nil; i++ {
		switch r.Calls[i].Op {
		case "get":
			var read any
			read, err = r.entry(result.Entry(i))
			reads = append(reads, read)
		case "push", "batch_push":
			var id string
			id, err = result.JobID(i)
			ids = append(ids, known(id))
		case "counter_get":
			var number int64
			number, err = result.Count(i)
			numbers = append(numbers, fmt.Sprint(number))
		}
	}
	return object{"index": result.Index, "reads": reads, "ids": ids, "numbers": numbers}, err
}

func addCalls(tx *insi.Tx, calls []arguments) *insi.Tx {
	for _, c := range calls {
		switch c.Op {
		case "get":
			tx.Get(c.Key)
		case "set":
			tx.Set(c.Key, c.Value)
		case "create":
			tx.Create(c.Key, c.Value)
		case "cas":
			tx.CAS(c.Key, c.Old, c.Value)
		case "delete":
			tx.Delete(c.Key)
		case "append":
			tx.Append(c.Key, c.Value)
		case "publish":
			tx.PublishWith(c.Topic, c.eventData(), insi.PublishOptions{FollowUp: c.FollowUp, Headers: c.Headers})
		case "add":
			if c.Exact == nil || *c.Exact {
				tx.Add(c.Key, c.Amount)
			} else {
				tx.AddOrZero(c.Key, c.Amount)
			}
		case "take":
			tx.Take(c.Key, c.Amount)
		case "cache_set":
			if c.Evict {
				tx.CacheSetEvictable(c.Key, c.Value, c.TTL.duration())
			} else {
				tx.CacheSet(c.Key, c.Value, c.TTL.duration())
			}
		case "cache_delete":
			tx.CacheDelete(c.Key)
		case "push":
			if to := kept[queue](c.Queue); c.Data != nil {
				to.Typed[any]().PushIn(tx, decoded[any](c.Data), c.pushOptions())
			} else {
				tx.PushWith(to.Queue, c.Value, c.pushOptions())
			}
		case "cache_touch":
			tx.CacheTouch(c.Key, c.TTL.duration())
		case "counter_get":
			tx.CounterGet(c.Key)
		case "delete_prefix":
			tx.DeletePrefix(c.Prefix)
		case "now":
			tx.Now(kept[queue](c.Queue).Name(), c.IDs...)
		case "signal":
			tx.SignalWith(kept[queue](c.Queue).Name(), c.ID, c.Name, c.Data, c.signalOptions())
		case "signal_by_key":
			tx.SignalByKey(kept[queue](c.Queue).Queue, c.OrderKey, c.Name, c.Data, c.signalOptions())
		case "retry":
			tx.Retry(kept[queue](c.Queue).Name(), c.IDs...)
		case "move":
			tx.Move(kept[queue](c.Queue).Name(), c.To, c.IDs...)
		case "remove":
			tx.Remove(kept[queue](c.Queue).Name(), c.IDs...)
		case "purge":
			tx.Purge(kept[queue](c.Queue).Name())
		case "check":
			tx.Check(kept[insi.Entry](c.Entry))
		case "holds":
			tx.Holds(kept[*insi.Lock](c.Lock))
		case "holds_job":
			if job := kept[*insi.Job](c.Job); c.Ordered == nil || *c.Ordered {
				tx.HoldsJob(job)
			} else {
				tx.HoldsJobUnordered(job)
			}
		case "ack":
			tx.Ack(kept[*insi.Job](c.Job))
		case "call":
			tx.Call(c.Path, c.Body)
		default:
			addBatchCall(tx, c)
		}
	}
	return tx
}

func (a arguments) eventData() any {
	if a.Base64 != nil {
		return a.Base64
	}
	return a.Data
}

func (r request) subscribe(db *insi.Client) error {
	for event, err := range db.Subscribe(r.ctx, r.Topic, r.After) {
		if err != nil {
			return err
		}
		item := showEvent(event)
		item["cursor"] = event.Cursor
		write(object{"id": r.id, "item": item})
	}
	return nil
}

func (r request) watch(db *insi.Client) error {
	for batch, err := range db.Watch(r.ctx, r.Prefix, insi.WatchOptions{Of: insi.Kind(r.Of), Exact: r.Exact != nil && *r.Exact}) {
		if err != nil {
			return err
		}
		if batch.Reset {
			write(object{"id": r.id, "item": object{"reset": true}})
		}
		for _, change := range batch.Changes {
			item := object{"key": change.Key, "value": value(change.Value)}
			if change.Deleted {
				item = object{"key": change.Key, "deleted": true}
			}
			if change.Evicted {
				item["evicted"] = true
			}
			write(object{"id": r.id, "item": item})
		}
	}
	return nil
}

func (r request) blobs(blobs insi.Blobs, op string) (any, error) {
	show := func(blob insi.BlobInfo) any {
		return object{"key": blob.Key, "size": blob.Size, "index": blob.Index, "content_type": blob.ContentType,
			"content_disposition": known(blob.ContentDisposition), "cache_control": known(blob.CacheControl)}
	}
	switch op {
	case "put":
		if r.Source != 0 {
			return blobs.Put(r.ctx, r.Key, kept[io.Reader](r.Source), insi.PutOptions{})
		}
		file, err := os.Open(r.File)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		return blobs.Put(r.ctx, r.Key, file, insi.PutOptions{ContentType: r.ContentType, IfAbsent: r.IfAbsent,
			ContentDisposition: r.ContentDisposition, CacheControl: r.CacheControl, SHA256: r.SHA256})
	case "get":
		blob, err := blobs.Get(r.ctx, r.Key)
		if err != nil {
			return found(nil, nil, err)
		}
		defer blob.Close()
		if _, err := blob.Seek(r.Offset, io.SeekStart); err != nil {
			return nil, err
		}
		part := io.LimitReader(blob, cmp.Or(r.Length, blob.Size))
		return show(blob.BlobInfo), r.save(func(file io.Writer) error { _, err := io.Copy(file, part); return err })
	case "url":
		return blobs.URL(r.Key, r.Token), nil
	case "stat":
		blob, err := blobs.Stat(r.ctx, r.Key)
		return found(show(blob), nil, err)
	case "delete":
		if r.IfIndex != 0 {
			return nil, blobs.DeleteIfIndex(r.ctx, r.Key, r.IfIndex)
		}
		return nil, blobs.Delete(r.ctx, r.Key)
	case "list":
		return collect(blobs.List(r.ctx, r.Prefix), show)
	}
	return unknown(op)
}

// restrictions takes null as the zero value, which a lookup in a map returns.
func restrictions(only map[string]json.RawMessage) (all []insi.Restriction) {
	for name, raw := range only {
		switch name {
		case "rights":
			all = append(all, insi.OnlyRights(decoded[[]string](raw)...))
		case "prefix":
			all = append(all, insi.OnlyPrefix(decoded[string](raw)))
		case "topics":
			all = append(all, insi.OnlyTopics(decoded[[]string](raw)...))
		case "all":
			all = append(all, insi.AllOfKey())
		case "expires_in":
			all = append(all, insi.ExpiresIn(decoded[seconds](raw).duration()))
		case "subject":
			all = append(all, insi.Subject(decoded[string](raw)))
		case "limits":
			makers := map[string]func(int) insi.Restriction{
				"subscribers": insi.LimitSubscribers, "requests_per_second": insi.LimitRequestsPerSecond,
			}
			for limit, most := range decoded[map[string]int](raw) {
				all = append(all, makers[limit](most))
			}
		}
	}
	return all
}

func decoded[T any](raw json.RawMessage) (result T) {
	if err := json.Unmarshal(raw, &result); err != nil {
		panic(err)
	}
	return result
}

func (r request) admin(admin insi.Admin, op string) (any, error) {
	switch op {
	case "create_key":
		var only []insi.Restriction
		if r.Rights != nil {
			only = append(only, insi.OnlyRights(r.Rights...))
		}
		if r.Prefix != "" {
			only = append(only, insi.OnlyPrefix(r.Prefix))
		}
		key, err := admin.CreateKey(r.ctx, r.Name, insi.KeyOptions{}, only...)
		return object{"id": key.ID, "key": key.Key}, err
	case "add_key":
		key, err := admin.CreateKey(r.ctx, r.Name, insi.KeyOptions{Scope: r.Scope}, restrictions(r.Only)...)
		return object{"id": key.ID, "key": key.Key}, err
	case "list_keys":
		return collect(admin.ListKeys(r.ctx), func(key insi.APIKey) any { return key.ID })
	case "revoke_key":
		return nil, admin.RevokeKey(r.ctx, r.ID)
	case "delete_key":
		return nil, admin.DeleteScope(r.ctx, r.ID)
	case "set_limits":
		return nil, admin.SetLimits(r.ctx, r.Scope, insi.Limits{"value_bytes": r.ValueBytes})
	case "cluster":
		cluster, err := admin.Cluster(r.ctx)
		return object{"leader": cluster.Leader}, err
	case "backup":
		return nil, r.save(func(file io.Writer) error { return admin.Backup(r.ctx, file) })
	}
	return unknown(op)
}

func (r request) save(fill func(io.Writer) error) error {
	file, err := os.Create(r.File)
	if err != nil {
		return err
	}
	return errors.Join(fill(file), file.Close())
}

func (r request) entry(entry insi.Entry, err error) (any, error) {
	r.keep(entry)
	return found(showEntry(entry), nil, err)
}

func showEntry(entry insi.Entry) any {
	shown := object{"key": entry.Key, "value": value(entry.Value)}
	if entry.Index != 0 {
		shown["index"] = entry.Index
	}
	if entry.TTL != 0 {
		shown["ttl"] = entry.TTL.Seconds()
	}
	return shown
}

func showEvent(event insi.Event) object {
	if event.Gap != nil {
		return object{"gap": true}
	} else if data := event.Bytes(); !utf8.Valid(data) {
		return object{"topic": event.Topic, "base64": data}
	}
	return object{"topic": event.Topic, "data": event.Data}
}

func showRun(run insi.Run) any {
	journal := []object{}
	for _, entry := range run.Journal {
		journal = append(journal, object{"step": known(entry.Step), "signal": known(entry.Signal),
			"error": known(entry.Error), "unread": entry.Unread})
	}
	return object{"job": run.Job, "outcome": run.Outcome, "attempt": run.Attempt, "consumer": known(run.Consumer),
		"error": known(run.Error), "ended_ago": run.EndedAgo.Seconds(), "held": known(run.Held.Seconds()),
		"age": run.Age.Seconds(), "value": value(run.Value), "preview": value(run.Preview), "size": run.Size,
		"priority": run.Priority, "order_key": known(run.OrderKey), "fair_key": known(run.FairKey),
		"headers": run.Headers, "journal": journal}
}

func showItem(item insi.Item) any {
	return object{"id": item.ID, "state": item.State, "value": value(item.Value), "size": item.Size,
		"attempts": item.Attempts, "age": item.Age.Seconds(), "due": known(item.Due.Seconds()),
		"error": known(item.Error), "origin": known(item.Origin), "priority": item.Priority,
		"order_key": known(item.OrderKey), "consumer": known(item.Consumer), "headers": item.Headers,
		"fair_key": known(item.FairKey), "batch": known(item.Batch)}
}

func showLength(length insi.QueueLength) object {
	return object{"ready": length.Ready, "leased": length.Leased, "delayed": length.Delayed,
		"oldest": length.Oldest.Seconds(), "paused": length.Paused, "blocked": length.Blocked,
		"oldest_blocked": length.OldestBlocked.Seconds(), "resumes_in": known(length.ResumesIn.Seconds())}
}

// known turns the zero value into null.
func known[T comparable](thing T) any {
	if thing == *new(T) {
		return nil
	}
	return thing
}

// found turns ErrNotFound into the result missing.
func found(result, missing any, err error) (any, error) {
	if errors.Is(err, insi.ErrNotFound) {
		return missing, nil
	}
	return result, err
}

func digits(number int64, err error) (any, error) { return fmt.Sprint(number), err }

func collect[T any](items iter.Seq2[T, error], show func(T) any) (any, error) {
	all := []any{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, show(item))
	}
	return all, nil
}
