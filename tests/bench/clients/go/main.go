// Bench measures the Go library, and net/http alone. tests/clients/README.md has its arguments.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log"
	mathrand "math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"insi.internal/insi"
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: bench get|set|bare-get|bare-set COUNT N, bench work COUNT N [MS...], " +
			"bench holds COUNT N ORDERED, " +
			"bench soak SECONDS N, bench deadlines SECONDS N MS, or bench blob BYTES")
	}
	count, parallel := must(strconv.ParseInt(os.Args[2], 10, 64)), 1
	if len(os.Args) > 3 {
		parallel = must(strconv.Atoi(os.Args[3]))
	}
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()
	text := strings.Repeat("x", 64)
	value, bare := []byte(text), newBare(parallel)
	calls := map[string]func(){
		"get":      func() { must(db.Get(ctx, "bench")) },
		"set":      func() { must(db.Set(ctx, "bench", value)) },
		"bare-get": func() { bare("/get?key=bench", nil) },
		"bare-set": func() { bare("/set", map[string]string{"key": "bench", "value": text}) },
	}

	began := time.Now()
	switch mode := os.Args[1]; {
	case calls[mode] != nil:
		repeat(count/10, parallel, calls[mode])
		began = time.Now()
		repeat(count, parallel, calls[mode])
	case mode == "work":
		var waits []time.Duration
		for _, ms := range os.Args[min(4, len(os.Args)):] {
			waits = append(waits, must(time.ParseDuration(ms+"ms")))
		}
		used := cpuTime()
		work(ctx, db, count, parallel, waits)
		cpu := float64((cpuTime() - used).Microseconds()) / float64(count)
		fmt.Printf("{\"seconds\":%f,\"cpu\":%f}\n", time.Since(began).Seconds(), cpu)
		return
	case mode == "holds" && len(os.Args) > 4:
		job, holds := must(db.Queue("held").Pop(ctx, 0)), holdsUnordered
		if os.Args[4] == "1" {
			holds = (*insi.Tx).HoldsJob
		}
		repeat(count, parallel, func() { must(holds(db.Tx(), job).Set("bench", value).Commit(ctx)) })
		must(job.Tx.Commit(ctx))
	case mode == "blob":
		transfer(ctx, db, count)
	case mode == "soak":
		fmt.Printf("{\"rounds\":%d}\n", soak(ctx, db, time.Duration(count)*time.Second, parallel))
		return
	case mode == "deadlines" && len(os.Args) > 4:
		deadline := must(time.ParseDuration(os.Args[4] + "ms"))
		fmt.Printf("%s\n", must(json.Marshal(deadlines(db, time.Duration(count)*time.Second, parallel, deadline))))
		return
	default:
		log.Fatalf("unknown mode %q", mode)
	}
	fmt.Printf("{\"seconds\":%f}\n", time.Since(began).Seconds())
}

// holdsUnordered also compiles with the library of 1.0.0, which lacks the method.
func holdsUnordered(tx *insi.Tx, job *insi.Job) *insi.Tx {
	return any(tx).(interface{ HoldsJobUnordered(*insi.Job) *insi.Tx }).HoldsJobUnordered(job)
}

func repeat(count int64, parallel int, call func()) {
	var begun atomic.Int64
	var all sync.WaitGroup
	for range parallel {
		all.Go(func() {
			for begun.Add(1) <= count {
				call()
			}
		})
	}
	all.Wait()
}

// newBare returns a call through net/http alone. With a body it is a POST.
func newBare(parallel int) func(path string, body any) {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: parallel}}
	base, authorization := os.Getenv("INSI_ENDPOINT")+"/db/api/v1", "Bearer "+os.Getenv("INSI_API_KEY")
	return func(path string, body any) {
		var req *http.Request
		if body == nil {
			req = must(http.NewRequest(http.MethodGet, base+path, nil))
		} else {
			req = must(http.NewRequest(http.MethodPost, base+path, bytes.NewReader(must(json.Marshal(body)))))
			req.Header.Set("Idempotency-Key", rand.Text())
		}
		req.Header.Set("Authorization", authorization)
		resp := must(client.Do(req))
		defer resp.Body.Close()
		var result struct {
			Data  string
			Index uint64
		}
		if err := json.Unmarshal(must(io.ReadAll(resp.Body)), &result); err != nil || resp.StatusCode != http.StatusOK {
			log.Fatal(resp.Status, err)
		}
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func work(ctx context.Context, db *insi.Client, count int64, parallel int, waits []time.Duration) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var begun, done atomic.Int64
	err := db.Queue("bench").Work(ctx, parallel, func(context.Context, *insi.Job) error {
		if len(waits) > 0 {
			time.Sleep(waits[int(begun.Add(1)-1)%len(waits)])
		}
		if done.Add(1) == count {
			stop()
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}

func soak(ctx context.Context, db *insi.Client, length time.Duration, parallel int) int64 {
	text := strings.Repeat("x", 1000)
	page, jobs, end := []byte(text), db.Queue("soak", insi.WithLease(time.Minute)), time.Now().Add(length)
	var rounds atomic.Int64
	repeat(int64(parallel), parallel, func() {
		for time.Now().Before(end) {
			number := rounds.Add(1)
			key := fmt.Sprint("value/", number%10_000)
			must(db.Set(ctx, key, page[:300]))
			must(db.Cache().Evictable().Set(ctx, fmt.Sprint("page/", number), page, time.Hour))
			must(db.Tx().Get(key).PushTo(jobs, page[:100], 0).Add("rounds", 1).Commit(ctx))
			must(db.Publish(ctx, "soak", text[:100]))
			must(db.Tx().Ack(must(jobs.Pop(ctx, 10*time.Second))).Add("jobs", 1).Commit(ctx))
		}
	})
	return rounds.Load()
}

type outcomes struct {
	Calls   int            `json:"calls"`
	Failed  int            `json:"failed"`
	Written map[string]int `json:"written"`
}

// deadlines makes the same number of calls however they fare: a caller that is late catches up.
func deadlines(db *insi.Client, length time.Duration, parallel int, deadline time.Duration) outcomes {
	const interval = 500 * time.Millisecond
	must(db.Delete(context.Background(), "deadlines"))
	var mu sync.Mutex
	var callers atomic.Int64
	all, began := outcomes{Written: map[string]int{}}, time.Now()
	repeat(int64(parallel), parallel, func() {
		caller := callers.Add(1) - 1
		key, limit := fmt.Sprint("deadlines/", caller), deadline
		if caller%4 == 0 {
			limit = time.Hour
		}
		for number := range int(length / interval) {
			time.Sleep(time.Until(began.Add(time.Duration(number) * interval)))
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			_, err := db.Set(ctx, key, strconv.AppendInt(nil, int64(number), 10))
			cancel()
			mu.Lock()
			if all.Calls++; err != nil {
				all.Failed++
			} else {
				all.Written[key] = number
			}
			mu.Unlock()
		}
	})
	return all
}

func transfer(ctx context.Context, db *insi.Client, size int64) {
	content := io.LimitReader(mathrand.NewChaCha8([32]byte{}), size)
	must(db.Blobs().Put(ctx, "bench", content, insi.PutOptions{}))
	blob := must(db.Blobs().Get(ctx, "bench"))
	defer blob.Close()
	if received := must(io.Copy(io.Discard, blob)); received != size {
		log.Fatalf("received %d of %d bytes", received, size)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
