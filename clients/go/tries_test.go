package insi_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"insi.internal/insi"
)

var errDown = errors.New("down")

// failStep runs a step whose function returns this error.
func failStep(ctx context.Context, job *insi.Job, name string, tries int, cause error) error {
	_, err := insi.StepWith(ctx, job, name, insi.StepOptions{Tries: tries}, func(tx *insi.Tx) (any, error) {
		return tx.Add("steps", 1), cause
	})
	return err
}

func TestFinalFailureHasTheSameErrorInEachRun(t *testing.T) {
	t.Parallel()
	for text, cause := range map[string]error{
		"insi: step failed: down":     errors.Join(errDown, errors.New("its second line")),
		"insi: step failed: declined": fmt.Errorf("%w: declined", insi.ErrStepFailed),
		"insi: step failed: no card":  fmt.Errorf("no card: %w", insi.ErrStepFailed),
		"insi: step failed":           insi.ErrStepFailed,
	} {
		db, job := popNew(t)
		ctx := t.Context()
		for range 2 {
			err := failStep(ctx, job, "pay", 1, cause)
			wantErr(t, err, insi.ErrStepFailed)
			want(t, err.Error(), text)
			want(t, errors.Is(err, errDown), false)
			must(insi.Step(ctx, job, "undo", countStep))
			wantErr(t, job.Nack(ctx, 0, nil))
			job, cause = must(db.Queue("q").Pop(ctx, 0)), nil
		}
		wantSteps(t, db, 1)
	}
}

func TestInterruptedStepDoesNotFailForGood(t *testing.T) {
	t.Parallel()
	_, job := popNew(t)
	_, err := insi.Step(t.Context(), job, "pay", func(*insi.Tx) (any, error) {
		return nil, errors.Join(job.Postpone(t.Context(), 0), insi.ErrStepFailed)
	})
	want(t, err != nil && !errors.Is(err, insi.ErrStepFailed), true)
}

func TestFailureMakesADeadLetterUnlessItIsJoinedWithAnEarlyError(t *testing.T) {
	t.Parallel()
	for _, joins := range []bool{false, true} {
		db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
			began, hasFailed, early := make(chan struct{}), make(chan struct{}), make(chan error)
			go func() {
				_, err := insi.StepWith(ctx, job, "car", insi.StepOptions{Tries: 2}, func(*insi.Tx) (any, error) {
					close(began)
					<-hasFailed
					return nil, errDown
				})
				early <- err
			}()
			<-began
			final := failStep(ctx, job, "hotel", 1, errDown)
			close(hasFailed)
			if err := <-early; joins {
				return errors.Join(final, err)
			}
			return final
		}, insi.WithDead("dead"))
		want(t, must(db.Queue("dead").Length(t.Context())).Ready == 0, joins)
	}
}

func TestHandlerThatReturnsAFailureMayHavePostponedItsJob(t *testing.T) {
	t.Parallel()
	db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
		return errors.Join(failStep(ctx, job, "pay", 1, errDown), job.Postpone(ctx, time.Hour))
	}, insi.WithDead("dead"))
	want(t, failure(t, db), "")
}

func TestFailureInsideAFinishedStepLetsLaterStepsRenewTheAttempts(t *testing.T) {
	t.Parallel()
	var logged strings.Builder
	ctx, queue := t.Context(), connect(t, insi.WithLogger(slog.New(slog.NewTextHandler(&logged, nil)))).Queue("q")
	must(queue.Push(ctx, nil))
	for _, cause := range []error{errDown, nil} {
		job := must(queue.Pop(ctx, 0))
		must(insi.Step(ctx, job, "trip", func(*insi.Tx) (string, error) {
			return failStep(ctx, job, "hotel", 1, errDown).Error(), nil
		}))
		want(t, failStep(ctx, job, "mail", 0, cause), cause)
		want(t, job.Attempt, 1)
		wantErr(t, job.Nack(ctx, 0, nil))
	}
	want(t, strings.Count(logged.String(), "\n"), 1)
	wantText(t, logged.String(), "a step has failed for good")
}
