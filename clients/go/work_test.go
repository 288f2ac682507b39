package insi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"insi.internal/insi"
)

// workOnce gives one job to a handler, and returns the log of the worker.
func workOnce(t *testing.T, handle func(context.Context, *insi.Job) error, options ...insi.QueueOption) (*insi.Client, string) {
	var logged bytes.Buffer
	db := connect(t, insi.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	id := must(db.Queue("q").Push(ctx, nil))
	wantErr(t, db.Queue("q", options...).Work(ctx, 1, func(ctx context.Context, job *insi.Job) error {
		stop()
		return handle(ctx, job)
	}))
	for line := range strings.Lines(logged.String()) {
		wantText(t, line, "queue=q job="+id)
	}
	return db, logged.String()
}

// failure returns the error of the only job, whose attempt must have failed.
func failure(t *testing.T, db *insi.Client) string {
	for _, state := range []insi.State{insi.Delayed, insi.Ready} {
		for item, err := range db.Queue("q").Items(t.Context(), insi.ItemsOptions{State: state}) {
			wantErr(t, err)
			return item.Error
		}
	}
	t.Fatal("the job was not returned")
	return ""
}

func TestHandlerThatEndsItsGoroutineFailsItsJob(t *testing.T) {
	t.Parallel()
	db, logged := workOnce(t, func(context.Context, *insi.Job) error { runtime.Goexit(); return nil })
	wantText(t, logged, "runtime.Goexit")
	wantText(t, failure(t, db), "runtime.Goexit was called\ninsi.internal/insi_test."+t.Name())
}

func TestTaskThatEndsItsGoroutineRunsAgain(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	db, runs := connect(t, insi.WithLogger(slog.New(slog.DiscardHandler))), 0
	wantErr(t, db.Every(ctx, "e", 10*time.Millisecond, func(context.Context) error {
		if runs++; runs == 1 {
			runtime.Goexit()
		}
		stop()
		return nil
	}))
	want(t, runs, 2)
}

func TestCallsThatMissTheAckAreReported(t *testing.T) {
	t.Parallel()
	db, logged := workOnce(t, func(ctx context.Context, job *insi.Job) error {
		acked := job.Ack(ctx)
		_, err := job.Tx.Set("k", nil).Commit(t.Context())
		return errors.Join(acked, err)
	})
	wantText(t, logged, `msg="insi: a call is not applied"`)
	wantText(t, logged, `msg="insi: a job has failed"`)
	_, err := db.Get(t.Context(), "k")
	wantErr(t, err, insi.ErrNotFound)

	_, logged = workOnce(t, func(_ context.Context, job *insi.Job) error {
		job.Tx.Set("k", nil)
		db.Tx().Ack(job)
		return nil
	})
	wantText(t, logged, "the calls of job.Tx are left out")
}

func TestDeliberateNackIsNotLoggedAsAFailure(t *testing.T) {
	t.Parallel()
	cause := errors.New("not yet")
	for _, result := range []error{nil, cause, context.Canceled, errors.New("another error")} {
		db, logged := workOnce(t, func(ctx context.Context, job *insi.Job) error {
			return errors.Join(job.Nack(ctx, time.Hour, cause), result)
		})
		want(t, failure(t, db), "not yet")
		if result != nil && result.Error() == "another error" {
			wantText(t, logged, "another error")
		} else {
			want(t, logged, "")
		}
	}
}

func TestEmptyPopHasItsReason(t *testing.T) {
	t.Parallel()
	ctx, queue := t.Context(), connect(t).Queue("q")
	must(queue.Push(ctx, nil))
	wantErr(t, queue.Pause(ctx))
	_, err := queue.Pop(ctx, 0)
	var refusal *insi.Error
	want(t, errors.As(err, &refusal) && refusal.Reason == "paused", true)
}

func TestJobKeepsItsErrorIfTheRetryDelayFails(t *testing.T) {
	t.Parallel()
	for _, delay := range []func(*insi.Job) time.Duration{
		func(*insi.Job) time.Duration { return -time.Second },
		func(*insi.Job) time.Duration { return 1000 * time.Hour },
		func(*insi.Job) time.Duration { panic("boom") },
	} {
		fail := func(context.Context, *insi.Job) error { return errors.New("no paper") }
		db, logged := workOnce(t, fail, insi.WithRetryDelay(delay))
		wantText(t, logged, "cannot use the retry delay")
		want(t, failure(t, db), "no paper")
	}
}

func TestJobHasItsOrderKey(t *testing.T) {
	t.Parallel()
	ctx, queue := t.Context(), connect(t).Queue("q")
	must(queue.PushWith(ctx, nil, insi.PushOptions{OrderKey: "ada"}))
	want(t, must(queue.Pop(ctx, 0)).OrderKey, "ada")
}

func TestNumberWithoutAUnitIsRefused(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	queue, handle := db.Queue("q"), func(context.Context, *insi.Job) error { return nil }
	must(queue.Push(ctx, nil))
	job := must(queue.Pop(ctx, 0))
	second := func(_ any, err error) error { return err }
	for _, err := range []error{
		db.Queue("q", insi.WithLease(30)).Work(ctx, 1, handle),
		db.Queue("q", insi.WithResults(30)).Work(ctx, 1, handle),
		db.Queue("q", insi.WithJobTimeout(30)).Work(ctx, 1, handle),
		job.Extend(ctx, 30),
		second(db.Lock(ctx, "l", insi.LockOptions{TTL: 30})),
		second(db.Register(ctx, "k", nil, 30)),
		db.Every(ctx, "e", 30, func(context.Context) error { return nil }),
	} {
		wantErr(t, err, insi.ErrBadRequest)
		wantText(t, err.Error(), "30ns is less than 1ms")
	}
	wantErr(t, queue.Work(ctx, 1, nil), insi.ErrBadRequest)
	want(t, must(queue.Length(ctx)), insi.QueueLength{Leased: 1})
}

// time.Until and a random jitter can return any duration.
func TestTinyDurationsOnlyCauseOneWarning(t *testing.T) {
	t.Parallel()
	var logged bytes.Buffer
	ctx, db := t.Context(), connect(t, insi.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
	queue := db.Queue("q")
	for _, d := range []time.Duration{30, 999 * time.Microsecond, -30} {
		must(queue.PushAfter(ctx, nil, d))
		must(db.Tx().PushTo(queue, nil, d).Commit(ctx))
		wantErr(t, must(queue.Pop(ctx, time.Minute)).Nack(ctx, d, nil))
		_, err := db.Queue("empty").Pop(ctx, d)
		wantErr(t, err, insi.ErrQueueEmpty)
		wantErr(t, must(db.Lock(ctx, "l", insi.LockOptions{Wait: d})).Release())
	}
	wantText(t, logged.String(), "30*time.Second")
	want(t, strings.Count(logged.String(), "\n"), 1)
}

func TestATinyTTLIsRefused(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	cache, second := db.Cache(), func(_ any, err error) error { return err }
	for _, err := range []error{
		second(cache.Set(ctx, "k", nil, 30)),
		second(cache.Create(ctx, "k", nil, 30)),
		second(cache.CAS(ctx, "k", nil, nil, 30)),
		second(cache.Add(ctx, "k", 1, 30)),
		cache.Touch(ctx, "k", 30),
		second(db.Tx().CacheSet("k", nil, 30).Commit(ctx)),
		second(db.Tx().CacheTouch("k", 30).Commit(ctx)),
		second(db.RateLimit(ctx, "k", 1, 30)),
	} {
		wantErr(t, err, insi.ErrBadRequest)
		wantText(t, err.Error(), "30*time.Second")
	}
}

func TestEveryTakesAnyNameThatItsKeyMayWrite(t *testing.T) {
	t.Parallel()
	for size, suffix := range map[int]string{472: "/running", 474: "", 480: ""} {
		ctx, stop := context.WithCancel(t.Context())
		name, held := strings.Repeat("é", size/2), ""
		key := must(root.Admin().CreateKey(ctx, "go", insi.KeyOptions{}, insi.OnlyPrefix(name)))
		db := connect(t, insi.WithToken(key.Key))
		wantErr(t, db.Every(ctx, name, time.Hour, func(ctx context.Context) error {
			stop()
			for lock := range db.Locks(ctx, name) {
				held = lock.Key
			}
			return nil
		}))
		stop()
		want(t, held, name+suffix)
	}
}

func TestWorkerRenewsALeaseThatItsHandlerHasShortened(t *testing.T) {
	t.Parallel()
	const short = 3 * time.Second
	_, logged := workOnce(t, func(ctx context.Context, job *insi.Job) error {
		if err := job.Extend(ctx, short); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(short + time.Second):
		}
		return context.Cause(ctx)
	}, insi.WithLease(time.Hour))
	want(t, logged, "")
}

// The commit may shorten the lease at any moment, so the renewals must keep their pace.
func TestWorkerRenewsALeaseWhileExtendWaitsForACommit(t *testing.T) {
	t.Parallel()
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(endpoint)))
	isSent := make(chan struct{})
	var commits, extensions atomic.Int32
	db := fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/queue/extend") {
			extensions.Add(1)
		} else if strings.HasSuffix(r.URL.Path, "/transaction") && extensions.Load() < 2 {
			if commits.Add(1) == 1 {
				close(isSent)
			}
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"error_type":"NO_LEADER"}`)
			return
		}
		proxy.ServeHTTP(w, r)
	}, insi.WithTimeout(time.Minute))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	queue := db.Queue("q", insi.WithLease(15*time.Second))
	must(queue.Push(ctx, nil))
	var extendErr error
	wantErr(t, queue.Work(ctx, 1, func(ctx context.Context, job *insi.Job) error {
		stop()
		go db.Tx().HoldsJob(job).Commit(ctx)
		<-isSent
		extendErr = job.Extend(ctx, time.Hour)
		return extendErr
	}))
	wantErr(t, extendErr)
}

func TestConsumerFollowsTheLeaseOfItsQueue(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	consumer := db.Queue("q")
	for _, lease := range []time.Duration{time.Minute, time.Hour} {
		id := must(db.Queue("q", insi.WithLease(lease)).Push(ctx, nil))
		eventually(t, func() string { return "the consumer keeps its first lease" }, func() bool {
			job := must(consumer.Pop(ctx, time.Minute))
			if must(consumer.Item(ctx, id)).Due > lease/30 {
				return job.Ack(ctx) == nil
			}
			wantErr(t, job.Nack(ctx, 250*time.Millisecond, nil))
			return false
		})
	}
}

func TestAnIdleWaitEndsAtAWholeSecond(t *testing.T) {
	t.Parallel()
	waits := make(chan time.Duration, 10)
	db := fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		var pop struct{ Wait float64 }
		if json.NewDecoder(r.Body).Decode(&pop); strings.HasSuffix(r.URL.Path, "/pop") {
			waits <- time.Duration(pop.Wait * float64(time.Second))
			<-t.Context().Done()
		}
		w.Write([]byte("{}"))
	})
	before := time.Now().Add(-time.Millisecond) // a wait is rounded up
	go db.Queue("q").Work(t.Context(), 1, func(context.Context, *insi.Job) error { return nil })
	wait := <-waits
	want(t, time.Now().Add(wait).Unix() > before.Add(wait).Unix(), true)
}
