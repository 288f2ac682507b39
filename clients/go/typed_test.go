package insi_test

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"insi.internal/insi"
	"insi.internal/insi/insitest"
)

type order struct{ ID int64 }

func TestATypedQueueCarriesItsDataAndResults(t *testing.T) {
	t.Parallel()
	db, ctx := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler))), t.Context()
	orders := db.Queue("q", insi.WithResults(time.Minute), insi.WithKeepRuns(time.Minute)).Typed[order]()
	handlers := insitest.Handlers{orders.Queue: orders.Handler(func(_ context.Context, job *insi.Job, o order) error {
		return job.SetJSONResult(order{o.ID + 1})
	})}
	id := must(orders.Push(ctx, order{1 << 60}, insi.PushOptions{}))
	var item, run, result order
	wantErr(t, must(orders.Item(ctx, id)).Decode(&item))
	wantErr(t, insitest.Drain(ctx, db, handlers, insitest.Options{}))
	for past, err := range orders.Runs(ctx) {
		wantErr(t, must(past, err).Decode(&run))
	}
	wantErr(t, must(orders.Result(ctx, id, 0)).Decode(&result))
	want(t, [3]order{item, run, result}, [3]order{{1 << 60}, {1 << 60}, {1<<60 + 1}})

	must(orders.Queue.Push(ctx, []byte(`{"ID":"nine"}`)))
	wantErr(t, insitest.Drain(ctx, db, handlers, insitest.Options{}), insi.ErrBadRequest)
}

func TestATypedQueueRefusesDataThatIsNoObjectOrArray(t *testing.T) {
	t.Parallel()
	db := connect(t)
	queue := db.Queue("q").Typed[any]()
	for _, data := range []any{nil, 9, "text", []int(nil), struct{ hidden int }{1}} {
		_, err := queue.Push(t.Context(), data, insi.PushOptions{})
		wantErr(t, err, insi.ErrBadRequest)
		_, err = queue.PushIn(db.Tx(), data, insi.PushOptions{}).Commit(t.Context())
		wantErr(t, err, insi.ErrBadRequest)
	}
	want(t, must(queue.Length(t.Context())).Ready, 0)
}

type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestADroppedTransactionIsReportedAtItsCollection(t *testing.T) {
	t.Parallel()
	lines := make(logLines, 10)
	db := connect(t, insi.WithLogger(slog.New(slog.NewTextHandler(lines, nil))))
	reused := db.Tx().Set("a", nil)
	must(reused.Commit(t.Context()))
	reused.Delete("a")
	eventually(t, func() string { return "no warning" }, func() bool { runtime.GC(); return len(lines) > 0 })
	wantText(t, <-lines, "calls=[/delete]")
}

func TestAStepThatReturnsAnUncommittedTransactionFails(t *testing.T) {
	t.Parallel()
	db, job := popNew(t)
	_, err := insi.Step(t.Context(), job, "mail", func(*insi.Tx) (*insi.Tx, error) { return db.Tx().Set("a", nil), nil })
	wantText(t, fmt.Sprint(err), "never committed")
}
