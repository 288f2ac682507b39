// Command sweep has the actions of tests/bench/sweep.py in Go.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"insi.internal/insi"
)

type task struct {
	Action, Key, File, Argument string
	Count                       int
	value                       []byte
	text                        string
	rows                        []row // of a JSON job
}

type row struct {
	ID   int    `json:"id"`
	Name string `json:"name"`
}

var (
	ctx = context.Background()
	db  = must(insi.Connect())
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func take[T any](items iter.Seq2[T, error], count int) {
	for _, err := range items {
		check(err)
		if count--; count == 0 {
			return
		}
	}
	panic("too few items")
}

// handle does what a job of the task has to do.
func (t *task) handle(ctx context.Context, job *insi.Job) (err error) {
	if t.Action == "children" {
		children, child := map[string]insi.Child{}, insi.Child{Queue: db.Queue(t.Key), Data: t.value}
		for number := range t.Count {
			children[fmt.Sprint(number)] = child
		}
		_, err = job.CallMany[int](ctx, "all", children, 0)
		return err
	}
	result := func(*insi.Tx) (string, error) { return t.text, nil }
	for number := 0; number < t.Count && err == nil && !strings.HasPrefix(t.Action, "work"); number++ {
		if t.Action == "waits" {
			_, err = job.Wait(ctx, "go", time.Minute, new(string))
		} else {
			_, err = insi.Step(ctx, job, fmt.Sprint("s", number), result)
		}
		if err == nil && t.Action == "sleeps" {
			err = job.Sleep(ctx, fmt.Sprint("z", number), 2*time.Millisecond)
		}
	}
	return err
}

// work runs a worker until this many handlers have ended. A child's handler does not count.
func (t *task) work(jobs, concurrency int) {
	working, stop := context.WithCancel(ctx)
	defer stop()
	var ended atomic.Int64
	check(db.Queue(t.Key).Work(working, concurrency, func(ctx context.Context, job *insi.Job) error {
		if t.Action == "children" && job.ID != t.Argument {
			return job.SetJSONResult(1)
		}
		err := t.handle(ctx, job)
		if err == nil && ended.Add(1) == int64(jobs) {
			stop()
		}
		return err
	}))
}

func (t *task) jsonJobs() {
	queue := db.Queue(t.Key, insi.WithResults(10*time.Minute))
	typed := queue.Typed[[]row]()
	echo := func(_ context.Context, job *insi.Job, rows []row) error { return job.SetJSONResult(rows) }
	working, stop := context.WithCancel(ctx)
	var worker sync.WaitGroup
	worker.Go(func() { check(typed.Work(working, 1, echo)) })
	for range t.Count {
		id := must(typed.Push(ctx, t.rows, insi.PushOptions{}))
		check(must(queue.Result(ctx, id, time.Minute)).Decode(new([]row)))
	}
	stop()
	worker.Wait()
}

func (t *task) keys() (keys []string) {
	for number := range t.Count {
		keys = append(keys, fmt.Sprintf("%s%07d", t.Key, number))
	}
	return keys
}

func (t *task) actions() map[string]func() {
	key, value, count, queue := t.Key, t.value, t.Count, db.Queue(t.Key)
	each := func(call func()) func() {
		return func() {
			for range count {
				call()
			}
		}
	}
	steps := func() { t.work(1, 1) }
	return map[string]func(){
		"set":       each(func() { must(db.Set(ctx, key, value)) }),
		"get":       each(func() { must(db.Get(ctx, key)) }),
		"get-stale": each(func() { must(db.Stale().Get(ctx, key)) }),
		"get-many":  func() { must(db.GetMany(ctx, t.keys()...)) },
		"range":     func() { take(db.List(ctx, key, insi.ListOptions{}), count) },
		"cache-set": each(func() { must(db.Cache().Set(ctx, key, value, 10*time.Minute)) }),
		"cache-get": each(func() { must(db.Cache().Get(ctx, key)) }),
		"counter":   each(func() { must(db.Counter(key).Add(ctx, 1)) }),
		"lock":      each(func() { check(must(db.Lock(ctx, key, insi.LockOptions{})).Release()) }),
		"watch":     func() { check(must(db.Mirror(ctx, key)).Close()) },
		"publish":   each(func() { must(db.Publish(ctx, key, t.text)) }),
		"subscribe": func() { take(db.Subscribe(ctx, key, t.Argument), count) },
		"blob-put":  each(func() { must(db.Blobs().Put(ctx, key, bytes.NewReader(value), insi.PutOptions{})) }),
		"push":      each(func() { must(queue.Push(ctx, value)) }),
		"push-fair": each(func() { must(queue.PushWith(ctx, value, insi.PushOptions{FairKey: key})) }),
		"pop":       each(func() { check(must(queue.Pop(ctx, 0)).Ack(ctx)) }),
		"work":      func() { t.work(count, 1) },
		"work-16":   func() { t.work(count, 16) },
		"json-jobs": t.jsonJobs,
		"steps":     steps,
		"sleeps":    steps,
		"waits":     steps,
		"children":  func() { t.work(1, 16) },
		"signal":    each(func() { check(queue.Signal(ctx, t.Argument, "go", t.text)) }),
		"items":     func() { take(queue.Items(ctx, insi.ItemsOptions{}), count) },
		"item":      each(func() { must(queue.Item(ctx, t.Argument)) }),
		"blob-get": each(func() {
			blob := must(db.Blobs().Get(ctx, key))
			must(io.Copy(io.Discard, blob))
			check(blob.Close())
		}),
		"set-many": func() {
			tx := db.Tx()
			for _, name := range t.keys() {
				tx.Set(name, value)
			}
			must(tx.Commit(ctx))
		},
		"transaction": func() {
			tx := db.Tx()
			for range count / 2 {
				tx.Add(key, 1).Push(key, value)
			}
			must(tx.Commit(ctx))
		},
		"push-many": func() {
			values := slices.Values(slices.Repeat([][]byte{value}, count))
			check(db.Batch(key).Begin(ctx, queue, insi.BeginOptions{}))
			must(db.Batch(key).PushMany(ctx, queue, values, insi.PushOptions{}))
		},
	}
}

func processorSeconds() float64 {
	var used syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}

func main() {
	for lines := json.NewDecoder(os.Stdin); lines.More(); {
		var t task
		check(lines.Decode(&t))
		t.value = must(os.ReadFile(t.File))
		t.text = string(t.value)
		if t.Action == "json-jobs" {
			check(json.Unmarshal(t.value, &t.rows))
		}
		run := t.actions()[t.Action]
		if run == nil {
			fmt.Println("null")
			continue
		}
		begin := processorSeconds()
		run()
		fmt.Println(processorSeconds() - begin)
	}
}
