package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"insi.internal/insi"
)

// A run is one call of a handler whose actions the suite chooses.
type run struct {
	request
	job     *insi.Job
	number  int64    // of its first ask
	locks   sync.Map // by their keys
	active  atomic.Int32
	attempt atomic.Int64 // job.Attempt must not be read while a step may end in another goroutine
}

// play performs actions until an answer has none, and returns that one.
func (r *run) play(ctx context.Context, answer message) (_ message, err error) {
	r.attempt.Store(int64(r.job.Attempt))
	for answer.Do != nil && err == nil {
		addCalls(r.job.Tx, answer.Calls)
		restart(r.job, answer)
		results, failure := r.performAll(ctx, answer.Do, answer.Settle)
		if r.active.Load() == 0 {
			r.attempt.Store(int64(r.job.Attempt))
		}
		with := object{"run": r.number, "attempt": r.attempt.Load(), "results": results}
		if failure != nil {
			delete(with, "results")
			with["error"] = describe(failure)
		}
		if answer, err = r.ask(withCurrent(ctx, with), nil, nil); answer.Raise {
			return message{}, failure
		}
	}
	return answer, err
}

func restart(job *insi.Job, answer message) {
	if string(answer.Restart) == "true" {
		job.Restart(nil)
	} else if answer.Restart != nil {
		job.Restart(decoded[value](answer.Restart))
	}
}

// performAll returns the first error. Only with settles does that wait for the other actions.
func (r *run) performAll(ctx context.Context, actions []arguments, settles bool) (_ []json.RawMessage, err error) {
	results, ended := make([]json.RawMessage, len(actions)), make(chan error, len(actions))
	r.active.Add(int32(len(actions)))
	for at, action := range actions {
		go func() {
			var err error
			results[at], err = r.perform(ctx, action)
			r.active.Add(-1)
			ended <- err
		}()
	}
	for range actions {
		if err = cmp.Or(err, <-ended); err != nil && !settles {
			return nil, err
		}
	}
	return results, err
}

func (r *run) perform(ctx context.Context, action arguments) (result json.RawMessage, err error) {
	switch action.Op {
	case "step":
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		work := func(tx *insi.Tx) (json.RawMessage, error) { return r.step(tx, action.Name, cancel) }
		if action.Tries == 0 && !action.Added {
			return insi.Step(ctx, r.job, action.Name, work)
		}
		return insi.StepWith(ctx, r.job, action.Name, insi.StepOptions{Tries: action.Tries, Added: action.Added}, work)
	case "branch":
		results := make([]json.RawMessage, len(action.Do))
		for at, next := range action.Do {
			if results[at], err = r.perform(ctx, next); err != nil {
				return nil, err
			}
		}
		return json.Marshal(results)
	case "lock":
		var lock *insi.Lock
		lock, err = kept[*insi.Client](action.Client).Lock(ctx, action.Name, insi.LockOptions{})
		r.locks.Store(action.Name, lock)
	case "unlock":
		lock, _ := r.locks.Load(action.Name)
		err = lock.(*insi.Lock).Release()
	case "sleep":
		err = r.job.Sleep(ctx, action.Name, action.Duration.duration())
	case "wait":
		_, err = r.job.Wait(ctx, action.Name, action.Timeout.duration(), &result)
	case "call":
		result, err = r.job.Call[json.RawMessage](ctx, action.Name, action.child(), action.Timeout.duration())
		err = withResults(err, map[string]json.RawMessage{})
	case "call_many":
		children := map[string]insi.Child{}
		for key, child := range action.Children {
			children[key] = child.child()
		}
		results, err := r.job.CallMany[json.RawMessage](ctx, action.Name, children, action.Timeout.duration())
		if err != nil {
			return nil, withResults(err, results)
		}
		return json.Marshal(results)
	default:
		_, err = unknown(action.Op)
	}
	return result, err
}

func (a arguments) child() insi.Child {
	return insi.Child{Queue: kept[queue](a.Queue).Queue, Data: decoded[any](a.Data), Options: a.pushOptions()}
}

// A childFailure adds the results that a call returns beside its error.
type childFailure struct {
	*insi.ChildError
	results map[string]json.RawMessage
}

func withResults(err error, results map[string]json.RawMessage) error {
	if failed, ok := errors.AsType[*insi.ChildError](err); ok {
		return childFailure{failed, results}
	}
	return err
}

func (r *run) step(tx *insi.Tx, name string, cancel func()) (json.RawMessage, error) {
	ctx := tx.Context()
	answer, err := r.ask(withCurrent(ctx, object{"run": r.number, "step": name, "attempt": r.job.Attempt}), nil, nil)
	if answer.Do != nil {
		answer, err = r.play(ctx, answer)
	}
	if answer.Cancel {
		cancel()
		return nil, ctx.Err()
	}
	time.Sleep(answer.Block.duration())
	addCalls(r.job.Tx, answer.JobCalls)
	addCalls(tx, answer.Calls)
	if err = obey(ctx, r.job, answer, err); answer.Unstorable {
		return json.RawMessage("NaN"), err
	}
	return answer.Result, err
}
