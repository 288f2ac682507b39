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

func TestErrorAfterTheEndOfTheLeasePreventsTheAck(t *testing.T) {
	t.Parallel()
	_, job := popNew(t)
	ctx := t.Context()
	_, err := insi.StepWith(ctx, job, "pay", insi.StepOptions{Tries: 2}, func(*insi.Tx) (any, error) {
		wantErr(t, job.Extend(ctx, time.Millisecond))
		time.Sleep(time.Millisecond)
		return nil, errDown
	})
	wantErr(t, err, errDown)
	wantErr(t, job.Ack(ctx), errDown) // the cluster would still take it
}

func TestFailureMakesADeadLetterUnlessAStepThatWasNotCancelledHasAnotherError(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cancels, undoes bool
		letters         int
	}{{false, false, 0}, {true, false, 1}, {true, true, 0}} {
		db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
			group, cancel := context.WithCancel(ctx)
			defer cancel()
			began, hasFailed, early := make(chan struct{}), make(chan struct{}), make(chan error)
			go func() {
				_, err := insi.StepWith(group, job, "car", insi.StepOptions{Tries: 2}, func(*insi.Tx) (any, error) {
					close(began)
					<-hasFailed
					return nil, errDown
				})
				early <- err
			}()
			<-began
			final := failStep(group, job, "hotel", 1, errDown)
			if c.cancels {
				cancel()
			}
			close(hasFailed)
			if <-early; c.undoes {
				failStep(ctx, job, "undo", 0, nil) // the early error refuses it
			}
			return final
		}, insi.WithDead("dead"))
		want(t, deadLetters(t, db), c.letters)
	}
}

func TestErrorDuringAStopUsesNoTry(t *testing.T) {
	t.Parallel()
	db, logged := runUntilStop(t, func(ctx context.Context, job *insi.Job, stop func()) error {
		_, err := insi.StepWith(ctx, job, "convert", insi.StepOptions{Tries: 1}, func(*insi.Tx) (any, error) {
			stop()
			return nil, errors.New("signal: terminated")
		})
		return err
	}, insi.WithDead("dead"))
	wantText(t, logged, "signal: terminated")
	want(t, deadLetters(t, db), 0)
	want(t, failure(t, db), "")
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

func deadLetters(t *testing.T, db *insi.Client) int {
	return int(must(db.Queue("dead").Length(t.Context())).Ready)
}

func TestFailureThatIsReturnedAfterItsUndoMakesADeadLetterUnlessTheUndoHasFailed(t *testing.T) {
	t.Parallel()
	for undoError, letters := range map[error]int{nil: 1, errDown: 0} {
		for _, isRecorded := range []bool{false, true} {
			db, job := popNew(t)
			if isRecorded {
				wantErr(t, failStep(t.Context(), job, "pay", 1, errDown), insi.ErrStepFailed)
				must(insi.Step(t.Context(), job, "note", countStep))
			}
			wantErr(t, job.Postpone(t.Context(), 0))
			ctx, stop := context.WithCancel(t.Context())
			wantErr(t, db.Queue("q", insi.WithDead("dead")).Work(ctx, 1, func(ctx context.Context, job *insi.Job) error {
				defer stop()
				return errors.Join(failStep(ctx, job, "pay", 1, errDown), failStep(ctx, job, "undo", 0, undoError))
			}))
			want(t, deadLetters(t, db), letters)
		}
	}
}

func TestHandlerMayContinueAfterAStepThatHasFailedWithItsInnerStep(t *testing.T) {
	t.Parallel()
	for _, hasNeighbourFailed := range []bool{false, true} {
		_, job := popNew(t)
		ctx, ended := t.Context(), make(chan error)
		began, hasFailed := make(chan struct{}), make(chan struct{})
		go func() {
			_, err := insi.StepWith(ctx, job, "trip", insi.StepOptions{Tries: 1}, func(*insi.Tx) (any, error) {
				return insi.Step(ctx, job, "hotel", func(*insi.Tx) (any, error) {
					close(began)
					<-hasFailed
					return nil, errDown
				})
			})
			ended <- err
		}()
		if <-began; hasNeighbourFailed {
			wantErr(t, failStep(ctx, job, "car", 0, errDown), errDown)
		}
		close(hasFailed)
		wantErr(t, <-ended, insi.ErrStepFailed)
		want(t, errors.Is(failStep(ctx, job, "undo", 0, nil), insi.ErrBadRequest), hasNeighbourFailed)
	}
}

func TestNextRunContinuesAfterAStepThatHasFailedWithTheStepOfItsGoroutine(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	ctx, ended := t.Context(), make(chan error)
	for _, isRefused := range []bool{true, false} {
		_, err := insi.StepWith(ctx, job, "trip", insi.StepOptions{Tries: 1}, func(*insi.Tx) (any, error) {
			go func() { ended <- failStep(ctx, job, "hotel", 0, errDown) }()
			return nil, <-ended
		})
		wantErr(t, err, insi.ErrStepFailed)
		want(t, failStep(ctx, job, "undo", 0, nil) != nil, isRefused)
		wantErr(t, job.Nack(ctx, 0, nil))
		job = must(db.Queue("q").Pop(ctx, 0))
	}
}

func TestFailureStaysOnlyIfTheHandlerHasContinued(t *testing.T) {
	t.Parallel()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	// An errgroup cancels its remaining steps. After a deadline, only the next run can undo.
	for next, stays := range map[context.Context]bool{cancelled: false, expired: true} {
		db, job := popNew(t)
		ctx := t.Context()
		wantErr(t, failStep(ctx, job, "pay", 1, errDown), insi.ErrStepFailed)
		wantErr(t, failStep(next, job, "next", 0, nil), next.Err())
		wantErr(t, job.Nack(ctx, 0, nil))
		want(t, failStep(ctx, must(db.Queue("q").Pop(ctx, 0)), "pay", 1, nil) != nil, stays)
	}
}

func TestStepThatEndsBesideANestedFailureDoesNotMakeItStay(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	ctx, ended := t.Context(), make(chan error)
	trip := func(cause error) error {
		_, err := insi.Step(ctx, job, "trip", func(*insi.Tx) (any, error) { return nil, failStep(ctx, job, "hotel", 1, cause) })
		return err
	}
	must(insi.Step(ctx, job, "mail", func(*insi.Tx) (bool, error) {
		go func() { ended <- trip(errDown) }()
		return errors.Is(<-ended, insi.ErrStepFailed), nil
	}))
	wantErr(t, job.Nack(ctx, 0, nil))
	job = must(db.Queue("q").Pop(ctx, 0))
	wantErr(t, trip(nil))
}
