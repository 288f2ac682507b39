package insi_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"insi.internal/insi"
)

func TestOverdueHandlerCannotCommitAndDoesNotHoldUpTheStop(t *testing.T) {
	t.Parallel()
	jobs := make(chan *insi.Job, 1)
	db, logged := workOnce(t, func(ctx context.Context, job *insi.Job) error {
		<-job.Stopping()
		<-ctx.Done()
		jobs <- job
		<-t.Context().Done()
		return nil
	}, insi.WithJobTimeout(200*time.Millisecond))
	ctx, job := t.Context(), <-jobs
	wantText(t, logged, "timeout of 200ms")
	wantText(t, failure(t, db), "timeout of 200ms")
	_, byOwnTx := job.Tx.Commit(ctx)
	for _, err := range []error{context.Cause(job.Context()), job.Ack(ctx), byOwnTx, job.Postpone(ctx, 0),
		job.Nack(ctx, 0, nil), job.Extend(ctx, time.Hour)} {
		wantErr(t, err, insi.ErrLeaseLost)
	}
}

func TestAFailThatIsCutOffFailsTheAttemptEvenIfItsErrorIsIgnored(t *testing.T) {
	t.Parallel()
	db, _ := workOnce(t, func(ctx context.Context, job *insi.Job) error {
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		if err := job.Fail(ctx, errors.New("no such user")); !errors.Is(err, context.Canceled) {
			t.Errorf("got the error %v", err)
		}
		return nil
	})
	wantText(t, failure(t, db), "no such user")
}

func TestAResultNeedsNoOptionBecauseTheJobMayBeAChild(t *testing.T) {
	t.Parallel()
	_, job := popNew(t)
	wantErr(t, job.SetJSONResult("done"))
	wantErr(t, job.Ack(t.Context()))
	wantErr(t, job.SetJSONResult("too late"), insi.ErrBadRequest)
}

func TestAnyTransactionStoresTheResultsOfItsAcks(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t, insi.WithLogger(slog.New(slog.DiscardHandler)))
	tx, ids := db.Tx(), map[time.Duration]string{}
	for _, ttl := range []time.Duration{100_000 * time.Hour, time.Hour} {
		queue := db.Queue("q", insi.WithResults(ttl))
		ids[ttl] = must(queue.Push(ctx, nil))
		job := must(queue.Pop(ctx, 0))
		job.SetResult([]byte{0xff})
		tx.Ack(job)
	}
	want(t, len(must(tx.Commit(ctx)).Results), 2)
	want(t, must(db.Queue("q").Result(ctx, ids[time.Hour], 0)).Text(), "\xff")
	_, err := db.Queue("q").Result(ctx, ids[100_000*time.Hour], 0)
	wantErr(t, err, insi.ErrNotFound)
}

type timesFunc func(time.Time) time.Time

func (f timesFunc) Next(after time.Time) time.Time { return f(after) }

func TestScheduleMakesUpOneTimeOfDecadesAndEndsAfterItsLast(t *testing.T) {
	t.Parallel()
	token := insi.WithToken(newKey().Key)
	ctx, db := t.Context(), connect(t, token)
	last := time.Now().Add(-time.Hour).Truncate(time.Second)
	seconds := timesFunc(func(after time.Time) time.Time {
		if !after.Before(last) {
			return time.Time{}
		}
		return after.Truncate(time.Second).Add(time.Second)
	})
	must(db.Set(ctx, "q/schedule/s", []byte("0")))
	concurrently(3, func(int) {
		if err := connect(t, token).Queue("q").Schedule(ctx, "s", seconds, nil, insi.PushOptions{}); err != nil {
			t.Error(err)
		}
	})
	want(t, must(db.Queue("q").Length(ctx)).Ready, 1)
	want(t, must(db.Get(ctx, "q/schedule/s")).Text(), strconv.FormatInt(last.UnixMilli(), 10))

	stuck := timesFunc(func(after time.Time) time.Time { return after })
	wantErr(t, db.Queue("q").Schedule(ctx, "s", stuck, nil, insi.PushOptions{}), insi.ErrBadRequest)
	wantErr(t, db.Queue("q").Schedule(ctx, "s", seconds, nil, insi.PushOptions{Priority: 10}), insi.ErrBadRequest)
}

func TestCronPassesTheEndOfALeapYear(t *testing.T) {
	t.Parallel()
	midnights := must(insi.Cron("0 0 * * *", "Europe/Berlin", func(string) (timesFunc, error) {
		return func(after time.Time) time.Time { return after.Truncate(24 * time.Hour).Add(24 * time.Hour) }, nil
	}))
	noon := time.Date(2040, 12, 31, 12, 0, 0, 0, time.UTC)
	want(t, midnights.Next(noon).Sub(noon), 11*time.Hour)
}

func descend(depth int) error {
	if depth == 0 {
		panic("too deep")
	}
	return descend(depth - 1)
}

func TestLongErrorKeepsItsCauseAndTheFrameOfItsHandler(t *testing.T) {
	t.Parallel()
	db, _ := workOnce(t, func(context.Context, *insi.Job) error { return descend(80) })
	wantText(t, failure(t, db), "panic: too deep\ninsi.internal/insi_test.descend")
	wantText(t, failure(t, db), t.Name())

	db, _ = workOnce(t, func(context.Context, *insi.Job) error {
		return fmt.Errorf("query %2000s: %w", "", errors.New("connection reset"))
	})
	wantText(t, failure(t, db), "Caused by: connection reset")

	message := fmt.Sprintf("%1000s", "the end")
	db, _ = workOnce(t, func(context.Context, *insi.Job) error { panic(message) })
	wantText(t, failure(t, db), message)
}
