package insi_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"insi.internal/insi"
)

// runOnce is workOnce for steps, which do not begin once the worker stops.
func runOnce(t *testing.T, handle func(context.Context, *insi.Job) error, options ...insi.QueueOption) *insi.Client {
	db, _ := runUntilStop(t, func(ctx context.Context, job *insi.Job, _ func()) error { return handle(ctx, job) }, options...)
	return db
}

// runUntilStop is runOnce for a handler that may stop its worker. It also returns the log.
func runUntilStop(t *testing.T, handle func(ctx context.Context, job *insi.Job, stop func()) error,
	options ...insi.QueueOption) (*insi.Client, string) {
	var logged strings.Builder
	db := connect(t, insi.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	must(db.Queue("q").Push(ctx, nil))
	wantErr(t, db.Queue("q", options...).Work(ctx, 1, func(ctx context.Context, job *insi.Job) error {
		defer stop()
		return handle(ctx, job, func() { stop(); <-job.Stopping() })
	}))
	return db, logged.String()
}

func popNew(t *testing.T) (*insi.Client, *insi.Job) {
	db := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler)))
	queue := db.Queue("q", insi.WithDead("dead"))
	must(queue.Push(t.Context(), nil))
	return db, must(queue.Pop(t.Context(), 0))
}

func countStep(tx *insi.Tx) (any, error) {
	tx.Add("steps", 1)
	return nil, nil
}

func wantSteps(t *testing.T, db *insi.Client, count int64) {
	t.Helper()
	want(t, must(db.Counter("steps").Get(t.Context())), count)
}

func TestStepsOfManyGoroutinesCommitOnceAndMayReadTheAttempt(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	ctx := t.Context()
	for range 2 { // the second run skips them all
		wantErr(t, job.Nack(ctx, 0, nil))
		job = must(db.Queue("q").Pop(ctx, 0))
		want(t, job.Attempt, 2)
		var group sync.WaitGroup
		for number := range 20 {
			group.Go(func() {
				got, err := insi.Step(ctx, job, fmt.Sprint("part ", number), func(tx *insi.Tx) ([2]int, error) {
					tx.Add("steps", 1)
					return [2]int{number, job.Attempt}, nil
				})
				if err != nil || got[0] != number {
					t.Errorf("part %d got %v, %v", number, got, err)
				}
			})
		}
		group.Wait()
	}
	wantErr(t, job.Ack(ctx))
	wantSteps(t, db, 20)
}

func TestStepThatItsHandlerLeavesBehindIsRecordedAndFailsTheAttempt(t *testing.T) {
	t.Parallel()
	for text, end := range map[string]func(){"without waiting": func() {}, "panic: oops": func() { panic("oops") }} {
		db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
			ctx, cancel := context.WithCancel(ctx) // as an errgroup does
			defer cancel()
			began := make(chan struct{})
			go insi.Step(ctx, job, "slow", func(tx *insi.Tx) (any, error) {
				close(began)
				<-job.Stopping()
				return countStep(tx)
			})
			<-began
			end()
			return nil
		})
		wantText(t, failure(t, db), text)
		wantSteps(t, db, 1)
	}
}

func TestStepThatPanicsOrEndsItsGoroutineFailsAndMayBeTriedAgain(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	for text, crash := range map[string]func(){"panic: oops": func() { panic("oops") }, "Goexit": runtime.Goexit} {
		_, err := insi.Step(t.Context(), job, "crash", func(tx *insi.Tx) (any, error) {
			defer crash()
			return countStep(tx)
		})
		wantText(t, fmt.Sprint(err), text)
		wantText(t, fmt.Sprint(err), t.Name())
	}
	must(insi.Step(t.Context(), job, "crash", countStep))
	wantErr(t, job.Ack(t.Context()))
	wantSteps(t, db, 1)
}

func TestIgnoredSuspensionRunsNoStepAndMakesADeadLetter(t *testing.T) {
	t.Parallel()
	db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
		job.Tx.Add("steps", 1)
		bySleep := job.Sleep(ctx, "nap", math.MaxInt64)
		if _, byStep := insi.Step(ctx, job, "mail", countStep); bySleep != insi.ErrSuspended || byStep != bySleep {
			t.Errorf("got the errors %v and %v", bySleep, byStep)
		}
		if ctx.Err() == nil {
			t.Error("a loop that retries the sleep until its context ends would hold its worker")
		}
		return nil
	}, insi.WithDead("dead"))
	want(t, deadLetters(t, db), 1)
	wantSteps(t, db, 0)
}

func TestFailCountsAlthoughASuspensionHasEndedItsContext(t *testing.T) {
	t.Parallel()
	db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
		return job.Fail(ctx, job.Sleep(ctx, "nap", time.Hour))
	}, insi.WithDead("dead"))
	want(t, deadLetters(t, db), 1)
}

func TestLoopThatRetriesASleepDoesNotHoldItsJob(t *testing.T) {
	t.Parallel()
	db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
		for range 30 {
			job.Sleep(ctx, "nap", time.Hour)
		}
		return nil // it would make a dead letter of a job that is still held
	})
	want(t, must(db.Queue("q").Length(t.Context())).Delayed, 1)
}

func TestEndlessLoopThatIgnoresItsSuspensionMakesADeadLetterAndEnds(t *testing.T) {
	t.Parallel()
	db := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler)))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	queue := db.Queue("q", insi.WithDead("dead"))
	must(queue.Push(ctx, nil))
	wantErr(t, queue.Work(ctx, 1, func(ctx context.Context, job *insi.Job) error {
		for turn := range 100_000 {
			_ = job.Sleep(ctx, fmt.Sprint("nap ", turn), time.Hour)
			stop()
		}
		t.Error("the loop would hold its job for ever")
		return nil
	}))
	want(t, must(db.Queue("dead").Length(t.Context())).Ready, 1)
}

func TestErrorBesideACancelFailsTheAttempt(t *testing.T) {
	t.Parallel()
	db := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler)))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	queue := db.Queue("q")
	must(queue.Push(ctx, nil))
	wantErr(t, queue.Work(ctx, 1, func(ctx context.Context, job *insi.Job) error {
		err := job.Sleep(ctx, "nap", time.Hour)
		if errors.Is(err, insi.ErrSuspended) {
			must(queue.Cancel(t.Context(), job.ID))
			return err
		}
		stop()
		return fmt.Errorf("trip: %w", errors.Join(err, errDown)) // as a deferred cleanup does
	}))
	wantText(t, failure(t, db), "down")
}

func TestStepThatIgnoresTheRefusalOfAnInnerOneIsNotRecorded(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	_, err := insi.Step(t.Context(), job, "all", func(tx *insi.Tx) (any, error) {
		for _, name := range []string{"ada", "bob"} {
			insi.Step(t.Context(), job, name, func(*insi.Tx) (any, error) { return nil, errors.New("no mail") })
		}
		return countStep(tx)
	})
	wantErr(t, err, insi.ErrBadRequest)
	wantSteps(t, db, 0)
}

func TestStopLetsAStepFinishItsInnerOnes(t *testing.T) {
	t.Parallel()
	db, _ := runUntilStop(t, func(ctx context.Context, job *insi.Job, stop func()) error {
		insi.Step(ctx, job, "outer", func(tx *insi.Tx) (any, error) {
			stop()
			insi.Step(ctx, job, "inner", countStep)
			return countStep(tx)
		})
		_, err := insi.Step(ctx, job, "next", countStep)
		return err
	})
	wantSteps(t, db, 2)
}

// stopBeside stops the worker while work runs in a step, and then begins another step. As an errgroup
// does, it cancels work at that step's error, and waits for work before it returns the error.
func stopBeside(ctx context.Context, job *insi.Job, stop func(), work func(*insi.Tx) (any, error)) error {
	group, cancel := context.WithCancel(ctx)
	began, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		insi.Step(group, job, "running", func(tx *insi.Tx) (any, error) {
			close(began)
			return work(tx)
		})
	}()
	<-began
	stop()
	_, err := insi.Step(group, job, "refused", countStep)
	cancel()
	<-ended
	return err
}

func TestStopDoesNotMakeAGroupCancelItsRunningSteps(t *testing.T) {
	t.Parallel()
	db, logged := runUntilStop(t, func(ctx context.Context, job *insi.Job, stop func()) error {
		return stopBeside(ctx, job, stop, func(tx *insi.Tx) (any, error) {
			select { // like a slow request
			case <-time.After(500 * time.Millisecond):
				return countStep(tx)
			case <-tx.Context().Done():
				return "cancelled", nil
			}
		})
	})
	want(t, logged+failure(t, db), "")
	wantSteps(t, db, 1)
}

func TestGoroutineOfARunningStepCanFailAJobThatAStopHasSuspended(t *testing.T) {
	t.Parallel()
	db, _ := runUntilStop(t, func(ctx context.Context, job *insi.Job, stop func()) error {
		return stopBeside(ctx, job, stop, func(*insi.Tx) (_ any, err error) {
			for number := 0; err == nil; number++ { // inner steps run until the job is suspended
				_, err = insi.Step(ctx, job, fmt.Sprint("check ", number), countStep)
			}
			failed := make(chan error)
			go func() { failed <- job.Fail(ctx, errors.New("fraud")) }()
			return nil, <-failed
		})
	}, insi.WithDead("dead"))
	for letter, err := range db.Queue("dead").Items(t.Context(), insi.ItemsOptions{}) {
		want(t, must(letter, err).Error, "fraud")
		return
	}
	t.Fatal("the job is not a dead letter")
}

func TestLoopThatRetriesRefusedStepsEndsWithItsContext(t *testing.T) {
	t.Parallel()
	for text, try := range map[string]func(context.Context, *insi.Job, func()) error{
		"used twice": func(ctx context.Context, job *insi.Job, _ func()) error { // a loop around the handler
			return cmp.Or(failStep(ctx, job, "charge", 0, nil), failStep(ctx, job, "ship", 0, errDown))
		},
		"down": func(ctx context.Context, job *insi.Job, _ func()) error {
			return failStep(ctx, job, "ship", 2, errDown)
		},
		"has failed with": func(ctx context.Context, job *insi.Job, _ func()) error { // a step that never begins
			failStep(ctx, job, "charge "+rand.Text(), 0, errDown)
			return failStep(ctx, job, "ship", 0, nil)
		},
		"busy": func(ctx context.Context, job *insi.Job, _ func()) error { // each wait has a new name
			failStep(ctx, job, "ask "+rand.Text(), 2, errors.New("busy"))
			_, err := job.Wait(ctx, "answer", time.Hour, nil)
			return err
		},
	} {
		db, logged := runUntilStop(t, func(ctx context.Context, job *insi.Job, stop func()) error {
			for range 100 {
				if try(ctx, job, stop); ctx.Err() != nil {
					return ctx.Err()
				}
			}
			t.Errorf("%q: the loop would hold its worker for ever", text)
			return nil
		})
		wantText(t, failure(t, db), text)
		wantText(t, logged, text)
		want(t, strings.Count(logged, "\n"), 1)
	}
}

func TestHandlerMayPostponeItsJobAfterAFewRetries(t *testing.T) {
	t.Parallel()
	db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
		for range 5 {
			_ = cmp.Or(failStep(ctx, job, "charge", 0, nil), failStep(ctx, job, "ship", 0, errDown))
		}
		return job.Postpone(ctx, time.Hour)
	})
	want(t, failure(t, db), "")
}

func TestStepThatReturnsItsJobLogsNoFailedAttempt(t *testing.T) {
	t.Parallel()
	for _, leave := range []func(context.Context, *insi.Job) error{
		func(ctx context.Context, job *insi.Job) error { return job.Postpone(ctx, time.Hour) },
		func(ctx context.Context, job *insi.Job) error { return job.Fail(ctx, errors.New("fraud")) },
	} {
		_, logged := runUntilStop(t, func(ctx context.Context, job *insi.Job, _ func()) error {
			_, err := insi.Step(ctx, job, "screen", func(*insi.Tx) (any, error) { return nil, leave(context.Background(), job) })
			return err
		}, insi.WithDead("dead"))
		want(t, logged, "")
	}
}

func TestSleepOrWaitThatHasGotATimestampWarns(t *testing.T) {
	t.Parallel()
	for d, warnings := range map[time.Duration]int{
		time.Duration(time.Now().Unix()) * time.Second: 1, 5 * 365 * 24 * time.Hour: 0, math.MaxInt64: 0,
	} {
		for _, pause := range []func(context.Context, *insi.Job, func()) error{
			func(ctx context.Context, job *insi.Job, _ func()) error { return job.Sleep(ctx, "trial", d) },
			func(ctx context.Context, job *insi.Job, _ func()) error {
				_, err := job.Wait(ctx, "paid", d, nil)
				return err
			},
		} {
			db, logged := runUntilStop(t, pause)
			want(t, strings.Count(logged, "timestamp"), warnings)
			want(t, must(db.Queue("q").Length(t.Context())).Delayed, 1)
		}
	}
}

type panicsInJSON struct{}

func (panicsInJSON) MarshalJSON() ([]byte, error) { panic("oops") }

func TestResultThatDoesNotMarshalMakesADeadLetter(t *testing.T) {
	t.Parallel()
	for _, result := range []any{math.NaN(), make(chan int), panicsInJSON{}} {
		db, job := popNew(t)
		_, err := insi.Step(t.Context(), job, "report", func(tx *insi.Tx) (any, error) {
			tx.Add("steps", 1)
			return result, nil
		})
		wantErr(t, err, insi.ErrSuspended)
		wantText(t, must(db.Queue("dead").Item(t.Context(), job.ID)).Error, `step "report" has run, but cannot be stored`)
		wantSteps(t, db, 0)
	}
}

func TestResultPassesThroughJSONInTheFirstRunToo(t *testing.T) {
	t.Parallel()
	type receipt struct {
		Total  big.Int // its MarshalJSON needs a pointer
		secret string  `json:"-"`
	}
	db, job := popNew(t)
	ctx := t.Context()
	got := must(insi.Step(ctx, job, "charge", func(*insi.Tx) (receipt, error) {
		return receipt{*big.NewInt(math.MaxInt64), "lost"}, nil
	}))
	want(t, got.Total.Int64(), math.MaxInt64)
	want(t, got.secret, "")

	wantErr(t, job.Nack(ctx, 0, nil))
	job = must(db.Queue("q").Pop(ctx, 0))
	_, err := insi.Step(ctx, job, "charge", func(*insi.Tx) (string, error) { return "another type", nil })
	wantText(t, fmt.Sprint(err), `cannot decode the result of step "charge"`)
	wantErr(t, job.Ack(ctx), err)
}

func TestTxOfAStepCommitsOnlyWithItAndCountsItsOwnCalls(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	ctx := t.Context()
	_, err := insi.Step(ctx, job, "pay", func(tx *insi.Tx) (insi.Commit, error) { return tx.Add("steps", 1).Commit(ctx) })
	wantErr(t, err, insi.ErrBadRequest)
	_, err = insi.Step(ctx, job, "pay", func(tx *insi.Tx) (any, error) { return tx.Add("steps", 1).Take("stock", 1), nil })
	wantErr(t, err, insi.ErrInsufficient)
	want(t, err.(*insi.Error).Call, 1)
	var kept *insi.Tx
	must(insi.Step(ctx, job, "pay", func(tx *insi.Tx) (any, error) { kept = tx; return countStep(tx) }))
	kept.Add("steps", 1)
	wantText(t, fmt.Sprint(job.Ack(ctx)), "after the step had returned")
	wantSteps(t, db, 1)
}

func TestStepThatReturnsAfterItHasSeenItsTimeoutIsNotRecorded(t *testing.T) {
	t.Parallel()
	ended := make(chan error, 1)
	db := runOnce(t, func(ctx context.Context, job *insi.Job) error {
		_, err := insi.Step(ctx, job, "import", func(tx *insi.Tx) (any, error) {
			<-tx.Context().Done()
			return countStep(tx)
		})
		ended <- err
		return err
	}, insi.WithJobTimeout(100*time.Millisecond), insi.WithRetryDelay(func(*insi.Job) time.Duration { return time.Hour }))
	wantErr(t, <-ended, insi.ErrLeaseLost)
	wantSteps(t, db, 0)
}

func TestHandlerMayContinueAfterASignalOfTheWrongType(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	ctx, queue := t.Context(), db.Queue("q")
	wantErr(t, queue.Signal(ctx, job.ID, "amount", (*int)(nil)), insi.ErrBadRequest)
	must(db.Tx().Signal("q", job.ID, "amount", "seven").Signal("q", job.ID, "amount", 7).Commit(ctx))
	_, err := job.Wait(ctx, "amount", time.Hour, nil)
	wantErr(t, err, insi.ErrSuspended)

	job = must(queue.Pop(ctx, 0))
	var amount int
	hasCome, err := job.Wait(ctx, "amount", time.Hour, &amount)
	want(t, hasCome && errors.Is(err, insi.ErrBadRequest), true)
	want(t, must(job.Wait(ctx, "amount", time.Hour, &amount)), true)
	want(t, amount, 7)
	wantErr(t, job.Ack(ctx))
}
