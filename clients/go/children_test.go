package insi_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"insi.internal/insi"
	"insi.internal/insi/insitest"
)

// drainParent runs one parent and its children, and returns the error of Drain.
func drainParent(t *testing.T, child func(*insi.Job) error, parent func(context.Context, *insi.Job, insi.Child) error) error {
	db := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler)))
	parents, children := db.Queue("parents"), db.Queue("children")
	must(parents.Push(t.Context(), nil))
	return insitest.Drain(t.Context(), db, insitest.Handlers{
		parents: func(ctx context.Context, job *insi.Job) error {
			return parent(ctx, job, insi.Child{Queue: children, Data: []byte("\xff")})
		},
		children: func(_ context.Context, job *insi.Job) error { return child(job) },
	}, insitest.Options{})
}

func TestAChildsBytesReachItsParentAsAStringThroughAnyTransaction(t *testing.T) {
	t.Parallel()
	db := connect(t)
	parents, children := db.Queue("parents"), db.Queue("children")
	must(parents.Push(t.Context(), nil))
	call := func() (string, error) {
		return must(parents.Pop(t.Context(), time.Minute)).Call[string](t.Context(), "a", insi.Child{Queue: children, Data: "x"}, 0)
	}
	_, err := call()
	wantErr(t, err, insi.ErrSuspended)
	child := must(children.Pop(t.Context(), 0))
	tx := db.Tx().Ack(child)
	child.SetResult([]byte(`{"é":1}`))
	must(tx.Commit(t.Context()))
	want(t, must(call()), `{"é":1}`)
}

func TestAChildWhoseResultIsNotTextFailsWithoutAnErrorOfItsHandler(t *testing.T) {
	t.Parallel()
	echo := func(job *insi.Job) error { job.SetResult(job.Value); return nil }
	err := drainParent(t, echo, func(ctx context.Context, job *insi.Job, child insi.Child) error {
		_, err := job.Call[string](ctx, "echo", child, 0)
		return err
	})
	wantText(t, fmt.Sprint(err), "cannot reach the job's parent")
}

func TestMistakesOfACallFailTheAttemptEvenIfTheyAreIgnored(t *testing.T) {
	t.Parallel()
	tooMany := map[string]insi.Child{}
	for key := range 991 {
		tooMany[fmt.Sprint(key)] = insi.Child{}
	}
	type c = context.Context
	for text, mistake := range map[string]func(c, *insi.Job, insi.Child){
		"cannot decode": func(ctx c, job *insi.Job, child insi.Child) { job.Call[int](ctx, "a", child, 0) },
		"queue is nil":  func(ctx c, job *insi.Job, _ insi.Child) { job.Call[any](ctx, "a", insi.Child{}, 0) },
		"up to 990":     func(ctx c, job *insi.Job, _ insi.Child) { job.CallMany[any](ctx, "a", tooMany, 0) },
		"object or array": func(ctx c, job *insi.Job, child insi.Child) {
			job.Call[any](ctx, "a", insi.Child{Queue: child.Queue, Data: 9}, 0)
		},
		"used twice": func(ctx c, job *insi.Job, child insi.Child) {
			insi.Step(ctx, job, "a", countStep)
			job.Call[any](ctx, "a", child, 0)
		},
	} {
		var hasRun bool
		answer := func(job *insi.Job) error { hasRun = true; return job.SetJSONResult("text") }
		err := drainParent(t, answer, func(ctx c, job *insi.Job, child insi.Child) error {
			if mistake(ctx, job, child); ctx.Err() != nil {
				return insi.ErrSuspended
			}
			return nil
		})
		wantErr(t, err, insi.ErrBadRequest)
		wantText(t, err.Error(), text)
		want(t, hasRun, text == "cannot decode")
	}
}

func TestDrainSkipsTheDelayOfARetryWithoutEndingTheCall(t *testing.T) {
	t.Parallel()
	db := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler)))
	parents, children := db.Queue("parents"), db.Queue("children")
	id, runs := must(parents.Push(t.Context(), nil)), 0
	var result int
	wantErr(t, insitest.Drain(t.Context(), db, insitest.Handlers{
		parents: func(ctx context.Context, job *insi.Job) (err error) {
			if runs++; runs == 2 {
				return errors.New("flaky")
			}
			result, err = job.Call[int](ctx, "slow", insi.Child{Queue: children, Data: ""}, 2*time.Hour)
			return err
		},
		children: func(ctx context.Context, job *insi.Job) error {
			if runs == 1 {
				must(parents.Now(ctx, id))
			}
			if err := job.Sleep(ctx, "work", time.Hour); err != nil {
				return err
			}
			return job.SetJSONResult(7)
		},
	}, insitest.Options{Retry: true}))
	want(t, result, 7)
}
