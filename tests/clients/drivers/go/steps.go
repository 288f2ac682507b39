package main

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"insi.internal/insi"
)

// A run is one call of a handler whose actions the suite chooses.
type run struct {
	request
	job     *insi.Job
	number  int64 // of its first ask
	active  atomic.Int32
	attempt atomic.Int64 // job.Attempt must not be read while a step may end in another goroutine
}

// play performs actions until an answer has none, and returns that one.
func (r *run) play(ctx context.Context, answer message) (_ message, err error) {
	r.attempt.Store(int64(r.job.Attempt))
	for answer.Do != nil && err == nil {
		addCalls(r.job.Tx, answer.Calls)
		results, failure := r.performAll(ctx, answer.Do)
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

// performAll returns at the first error, while the other actions continue.
func (r *run) performAll(ctx context.Context, actions []arguments) ([]json.RawMessage, error) {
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
		if err := <-ended; err != nil {
			return nil, err
		}
	}
	return results, nil
}

func (r *run) perform(ctx context.Context, action arguments) (result json.RawMessage, err error) {
	switch action.Op {
	case "step":
		return insi.Step(ctx, r.job, action.Name, func(tx *insi.Tx) (json.RawMessage, error) { return r.step(tx, action.Name) })
	case "sleep":
		err = r.job.Sleep(ctx, action.Name, action.Duration.duration())
	case "wait":
		_, err = r.job.Wait(ctx, action.Name, action.Timeout.duration(), &result)
	default:
		_, err = unknown(action.Op)
	}
	return result, err
}

func (r *run) step(tx *insi.Tx, name string) (json.RawMessage, error) {
	answer, err := r.ask(withCurrent(tx.Context(), object{"run": r.number, "step": name, "attempt": r.job.Attempt}), nil, nil)
	time.Sleep(answer.Block.duration())
	addCalls(r.job.Tx, answer.JobCalls)
	addCalls(tx, answer.Calls)
	if answer.Unstorable {
		return json.RawMessage("NaN"), err
	}
	return answer.Result, err
}
