package insi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"insi.internal/insi"
)

// pipelineNode plays a node that answers single calls with "alone". It passes
// the calls of a pipeline to answer.
func pipelineNode(t *testing.T, answer func(http.ResponseWriter, *http.Request, []string)) *insi.Client {
	return fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		var pipeline struct{ Do []json.RawMessage }
		body := must(io.ReadAll(r.Body))
		switch {
		case !strings.HasSuffix(r.URL.Path, "/pipeline"):
			io.WriteString(w, `{"data":"alone"}`)
		case json.Unmarshal(body, &pipeline) == nil:
			var calls []string
			for _, call := range pipeline.Do {
				calls = append(calls, string(call))
			}
			answer(w, r, calls)
		}
	})
}

func concurrently(count int, call func(int)) {
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { call(i) })
	}
	all.Wait()
}

// untilBatched repeats a burst of calls until two have shared a pipeline. On a busy machine, each
// may have its response before the next one begins.
func untilBatched(t *testing.T, pipelines *atomic.Int32, burst func()) {
	eventually(t, func() string { return "no calls are batched" }, func() bool { burst(); return pipelines.Load() > 0 })
}

func TestAPipelineAsksForNoRawValue(t *testing.T) {
	t.Parallel()
	var pipelines atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(endpoint)))
	db := fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/pipeline") {
			body := must(io.ReadAll(r.Body))
			if pipelines.Add(1); bytes.Contains(body, []byte("raw=")) {
				t.Errorf("got %s", body)
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		proxy.ServeHTTP(w, r)
	})
	must(db.Set(t.Context(), "large", make([]byte, 2000)))
	must(db.Get(t.Context(), "large"))
	untilBatched(t, &pipelines, func() { concurrently(30, func(int) { must(db.Get(t.Context(), "large")) }) })
}

func TestEachCallOfAPipelineGetsItsOwnResult(t *testing.T) {
	t.Parallel()
	var pipelines atomic.Int32
	db := pipelineNode(t, func(w http.ResponseWriter, _ *http.Request, calls []string) {
		pipelines.Add(1)
		var results []string
		for _, call := range calls {
			results = append(results, map[string]string{
				`{"call":"/get?key=0"}`: `{"status":200,"body":{"data":"together"}}`,
				`{"call":"/get?key=1"}`: `{"status":404,"body":{"error_type":"NOT_FOUND"}}`,
				`{"call":"/get?key=2"}`: `{"status":413,"body":{"error_type":"PAYLOAD_TOO_LARGE"}}`,
			}[call])
		}
		fmt.Fprintf(w, `{"results":[%s]}`, strings.Join(results, ","))
	})
	untilBatched(t, &pipelines, func() {
		concurrently(30, func(i int) {
			entry, err := db.Get(t.Context(), fmt.Sprint(i%3))
			got := fmt.Sprint(entry.Text(), err)
			if got != "alone<nil>" && got != []string{"together<nil>", "insi: /get: NOT_FOUND: ", ""}[i%3] {
				t.Errorf("key %d got %s", i%3, got)
			}
		})
	})
}

func TestCallsOfARefusedPipelineAreSentAlone(t *testing.T) {
	t.Parallel()
	for _, status := range []int{400, 403, 404, 413} {
		var pipelines atomic.Int32
		db := pipelineNode(t, func(w http.ResponseWriter, _ *http.Request, _ []string) {
			pipelines.Add(1)
			w.WriteHeader(status)
		})
		untilBatched(t, &pipelines, func() {
			concurrently(30, func(int) { must(db.Set(t.Context(), "k", nil)) })
		})
	}
}

func TestCallsLeaveAPipelineThatHangs(t *testing.T) {
	t.Parallel()
	var pipelines, batched, unknown atomic.Int32
	var cancel atomic.Value
	ended := make(chan bool, 100)
	db := pipelineNode(t, func(_ http.ResponseWriter, r *http.Request, calls []string) {
		pipelines.Add(1)
		batched.Add(int32(len(calls)))
		cancel.Load().(context.CancelFunc)()
		<-r.Context().Done()
		ended <- true
	})
	untilBatched(t, &pipelines, func() {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		cancel.Store(stop)
		concurrently(30, func(int) {
			if _, err := db.Set(ctx, "k", nil); errors.Is(err, insi.ErrOutcomeUnknown) {
				unknown.Add(1)
			}
		})
	})
	<-ended
	want(t, unknown.Load() >= batched.Load(), true)
}

func TestPipelinesGiveTheirTurnsBack(t *testing.T) {
	t.Parallel()
	var pipelines atomic.Int32
	db := pipelineNode(t, func(w http.ResponseWriter, _ *http.Request, calls []string) {
		pipelines.Add(1)
		fmt.Fprintf(w, `{"results":[%s{"status":200,"body":{}}]}`,
			strings.Repeat(`{"status":200,"body":{}},`, len(calls)-1))
	})
	eventually(t, func() string { return fmt.Sprint("only ", pipelines.Load(), " pipelines were sent") }, func() bool {
		concurrently(30, func(int) {
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Error(err)
			}
		})
		return pipelines.Load() > 150 // more than there are turns
	})
}

// A gauge remembers its highest value.
type gauge struct {
	mu        sync.Mutex
	now, most int
}

func (g *gauge) add(count int) (most int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now += count
	g.most = max(g.most, g.now)
	return g.most
}

func TestCallsInFlightAndTheirConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		options                             []insi.Option
		isLimited                           bool // an earlier call has got 429
		status                              int  // of pipelines
		leastCalls, mostCalls, mostRequests int
	}{
		"by default":      {nil, false, 200, 400, 640, 128},
		"by the option":   {[]insi.Option{insi.WithConnections(20)}, false, 200, 20, 20, 20},
		"after a refusal": {nil, false, 403, 400, 640, 128},
		"after a 429":     {nil, true, 200, 128, 128, 128},
	} {
		t.Run(name, func(t *testing.T) {
			var calls, requests gauge
			release := make(chan struct{})
			db := fakeNode(t, func(number int32, w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					if c.isLimited && number == 1 {
						w.WriteHeader(http.StatusTooManyRequests)
					}
					io.WriteString(w, `{"data":""}`)
					return
				}
				var pipeline struct{ Do []struct{} }
				if err := json.NewDecoder(r.Body).Decode(&pipeline); err != nil {
					t.Error(err)
				}
				count := max(len(pipeline.Do), 1)
				calls.add(count)
				requests.add(1)
				select {
				case <-release:
				case <-t.Context().Done():
				}
				if pipeline.Do == nil {
					time.Sleep(20 * time.Millisecond) // a slow node, at which calls overlap
				} else {
					w.WriteHeader(c.status)
				}
				calls.add(-count)
				requests.add(-1)
				fmt.Fprintf(w, `{"results":[%s{"status":200,"body":{}}]}`,
					strings.Repeat(`{"status":200,"body":{}},`, count-1))
			}, c.options...)
			must(db.Get(t.Context(), "k"))
			done := make(chan struct{})
			go func() {
				defer close(done)
				concurrently(1000, func(int) {
					if _, err := db.Set(t.Context(), "k", nil); err != nil {
						t.Error(err)
					}
				})
			}()
			eventually(t, func() string { return "too few calls are in flight" },
				func() bool { return calls.add(0) >= c.leastCalls })
			close(release)
			<-done
			if calls.add(0) > c.mostCalls || requests.add(0) > c.mostRequests {
				t.Errorf("%d calls were in flight, and %d requests", calls.add(0), requests.add(0))
			}
		})
	}
}
