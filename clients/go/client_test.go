package insi_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"insi.internal/insi"
)

func TestConnectNamesWhatIsWrong(t *testing.T) {
	for wanted, option := range map[string]insi.Option{
		"no endpoint":           insi.WithEndpoints(),
		"endpoint 2":            insi.WithEndpoints(endpoint, "127.0.0.1:8443"),
		"endpoint 1":            insi.WithEndpoints("http://me:secret@127.0.0.1"),
		"no token":              insi.WithToken(""),
		"the token has":         insi.WithToken("secret\nmore"),
		"the timeout":           insi.WithTimeout(time.Hour),
		"not 30ns":              insi.WithTimeout(30),
		"number of connections": insi.WithConnections(0),
		"cannot read the CA":    insi.WithCA("missing.crt"),
		"no certificate":        insi.WithCA("go.mod"),
	} {
		_, err := insi.Connect(option)
		if text := fmt.Sprint(err); !strings.Contains(text, wanted) || strings.Contains(text, "secret") {
			t.Errorf("got %q, want %q", text, wanted)
		}
	}
}

func TestAWrongURLIsRefusedWithoutItsToken(t *testing.T) {
	for _, url := range []string{"insi:secret", "insi://secret@a", "insi://:secret/x@a",
		"insi://a/0x", "insi://a,b", "insi://a?token=secret", "insis://:secret@"} {
		_, err := insi.Connect(insi.WithEndpoints(url))
		if text := fmt.Sprint(err); !strings.Contains(text, "URL") || strings.Contains(text, "secret") {
			t.Errorf("%s: got %q", url, text)
		}
	}
}

func TestPrintingAClientShowsNoToken(t *testing.T) {
	db := connect(t, insi.WithToken("secret"))
	want(t, strings.Contains(fmt.Sprintf("%+v %#v", db, db), "secret"), false)
}

func TestStringsThatAreNotUTF8AreRefused(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	_, err := db.Set(ctx, "a\xff", nil)
	wantErr(t, err, insi.ErrBadRequest)
	_, err = db.Tx().Set("a", nil).Publish("topic", "\xff").Commit(ctx)
	wantErr(t, err, insi.ErrBadRequest)
	for entry := range db.List(ctx, "", insi.ListOptions{}) {
		t.Errorf("%q was written", entry.Key)
	}
}

func TestTextsKeepEveryCharacter(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	key := "é\u2028😀"
	for b := range byte(127) {
		key += string(b + 1)
	}
	value := "\"{\\u0041\\\r\n\t<é\u2028😀\x7f\\" // it has no other control character, so it is sent as text
	must(db.Set(ctx, key, []byte(value)))
	want(t, must(db.Get(ctx, key)).Text(), value)
	want(t, must(db.GetMany(ctx, "missing", key))[1].Text(), value)
}

// The defaults of json/v2 differ in each of these, so they would misread what programs have stored.
func TestJSONHasTheFormsOfEncodingJSON(t *testing.T) {
	t.Parallel()
	type order struct {
		Total  int
		Parts  []string
		Digest [2]byte
		Due    time.Duration
		Note   string
	}
	ctx, db := t.Context(), connect(t)
	events := db.Subscribe(ctx, "orders", "")
	must(db.Publish(ctx, "orders", order{Digest: [2]byte{1, 2}, Due: time.Second, Note: "<&>"}))
	for event, err := range events {
		wantErr(t, err)
		want(t, string(event.Data), `{"Total":0,"Parts":null,"Digest":[1,2],"Due":1000000000,"Note":"<&>"}`)
		break
	}
	var got order
	wantErr(t, insi.Event{Data: []byte(`{"total":5,"Digest":[1,2],"Due":7}`)}.Decode(&got))
	want(t, fmt.Sprint(got), "{5 [] [1 2] 7ns }")
}

func TestAnyBytes(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	events := db.Subscribe(ctx, "bytes", "")
	values := [][]byte{nil, []byte("<é\u2028>"), {0, 1}, {0xff, 0}, []byte("null")}
	for _, value := range values {
		must(db.Tx().Set("k", []byte("old")).CAS("k", []byte("old"), value).Publish("bytes", value).Commit(ctx))
		entry := must(db.Get(ctx, "k"))
		want(t, entry.Exists(), true)
		want(t, entry.Text(), string(value))
	}
	for event, err := range events {
		wantErr(t, err)
		want(t, string(event.Bytes()), string(values[0]))
		if values = values[1:]; len(values) == 0 {
			break
		}
	}
}

func TestTxKeepsNoBytesOfItsCaller(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	buffer := []byte("one")
	tx := db.Tx().Set("k", buffer).Get("k").Get("missing").Add("n", 1<<62+1)
	copy(buffer, "two")
	result := must(tx.Commit(ctx))
	want(t, must(result.Entry(1)).Text(), "one")
	_, err := result.Entry(2)
	wantErr(t, err, insi.ErrNotFound)
	want(t, must(result.Count(3)), 1<<62+1)
}

func TestNoConditionIsDropped(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	must(db.Set(ctx, "k", []byte("1")))
	for _, conditions := range [][]insi.Condition{
		{{}}, {insi.IfIndex(0)}, {insi.IfOldValue(nil)}, {insi.IfExists(false), insi.IfExists(true)},
	} {
		_, err := db.DeleteIf(ctx, "k", conditions...)
		want(t, errors.Is(err, insi.ErrBadRequest) || errors.Is(err, insi.ErrConflict), true)
	}
	must(db.Get(ctx, "k"))
}

func TestWatchOneCounter(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	before := must(db.Tx().Add("n", 1).Commit(ctx)).Index
	must(db.Tx().Add("nn", 1).Add("n", 1<<62).Commit(ctx))
	for batch, err := range db.Watch(ctx, "n", insi.WatchOptions{Of: insi.OfCounters, Exact: true, After: before}) {
		wantErr(t, err)
		want(t, len(batch.Changes), 1)
		want(t, batch.Changes[0].Text(), fmt.Sprint(1<<62+1))
		must(db.Tx().Check(batch.Changes[0].Entry).Commit(ctx))
		break
	}
	want(t, string(must(db.Counters().Mirror(ctx, "n")).Snapshot()["nn"]), "1")
}

func TestSecondLoopContinuesASubscription(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	db := connect(t)
	events := db.Subscribe(ctx, "t", "")
	must(db.Tx().Publish("t", 0).Publish("t", 1).Commit(ctx))
	for i := range 2 {
		for event, err := range events {
			wantErr(t, err)
			want(t, string(event.Data), fmt.Sprint(i))
			break
		}
	}
	cancel()
	var last error
	for _, last = range events {
	}
	wantErr(t, last, context.Canceled)
}

func TestAdmin(t *testing.T) {
	t.Parallel()
	ctx, admin := t.Context(), root.Admin()
	_, err := admin.CreateKey(ctx, "none", insi.KeyOptions{}, insi.OnlyRights())
	wantErr(t, err, insi.ErrBadRequest)
	key := must(admin.CreateKey(ctx, "reader", insi.KeyOptions{}, insi.OnlyRights("read"), insi.ExpiresIn(time.Hour)))
	wantErr(t, admin.SetLimits(ctx, key.ID, insi.Limits{"value_bytes": 0, "blob_bytes": 9}))
	wantErr(t, admin.SetLimits(ctx, key.ID, insi.Limits{"blob_bytes": insi.Unlimited}))
	limits, _, err := admin.Limits(ctx, key.ID)
	wantErr(t, err)
	want(t, [2]int64{limits["value_bytes"], limits["blob_bytes"]}, [2]int64{0, insi.Unlimited})
	limits, _, err = connect(t, insi.WithToken(key.Key)).Admin().Limits(ctx, "")
	wantErr(t, err)
	want(t, limits["value_bytes"], 0)
	for listed, err := range admin.ListKeys(ctx) {
		if wantErr(t, err); listed.ID == key.ID {
			key = listed
		}
	}
	want(t, fmt.Sprint(key.Rights, key.ExpiresAt.After(key.CreatedAt)), "[read] true")
	wantErr(t, admin.DeleteScope(ctx, key.Scope))
	wantErr(t, admin.Remove(ctx, "nobody"), insi.ErrNotFound)
	want(t, must(admin.Cluster(ctx)).Members[0].State, "leader")
}

func TestARestrictionIsNeverDropped(t *testing.T) {
	t.Parallel()
	db, only := connect(t), insi.OnlyPrefix("a/")
	for _, wrong := range [][]insi.Restriction{
		nil, {only, {}}, {only, insi.OnlyPrefix("b/")}, {only, insi.ExpiresIn(time.Minute)},
	} {
		_, err := db.SignToken(t.Context(), time.Hour, append(wrong, insi.OnlyRights("read"))...)
		wantErr(t, err, insi.ErrBadRequest)
	}
	scope := newKey().ID
	for _, wrong := range [][]insi.Restriction{{only, insi.ExpiresIn(0)}, {only, insi.Subject("a")}} {
		_, err := root.Admin().CreateKey(t.Context(), "more", insi.KeyOptions{Scope: scope}, wrong...)
		wantErr(t, err, insi.ErrBadRequest)
	}
	must(root.Admin().CreateKey(t.Context(), "more", insi.KeyOptions{Scope: scope}, only, insi.ExpiresIn(time.Hour)))
}

func TestTokensAndSeveralTopics(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	key := must(root.Admin().CreateKey(ctx, "shop", insi.KeyOptions{Limits: insi.Limits{"subscribers": 1}}))
	backend := connect(t, insi.WithToken(key.Key))
	token := must(backend.SignToken(ctx, time.Hour, insi.OnlyTopics("a", "b/*")))
	want(t, token.ExpiresAt.After(time.Now()), true)
	page := connect(t, insi.WithToken(token.Token))
	limits, _, err := page.Admin().Limits(ctx, "")
	wantErr(t, err)
	want(t, limits["subscribers"], 1)
	events := page.SubscribeMany(ctx, []string{"b/1", "*"}, "")
	for _, topic := range []string{"b/1", "c", "a"} {
		must(backend.Publish(ctx, topic, 1))
	}
	var topics []string
	for event, err := range events {
		wantErr(t, err)
		if topics = append(topics, event.Topic); len(topics) == 2 {
			break
		}
	}
	want(t, fmt.Sprint(topics), "[b/1 a]")
}

func TestPanicOfAHandlerReturnsTheJob(t *testing.T) {
	t.Parallel()
	var logged bytes.Buffer
	db := connect(t, insi.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	must(db.Queue("q").Push(ctx, nil))
	wantErr(t, db.Queue("q").Work(ctx, 2, func(ctx context.Context, job *insi.Job) error {
		job.Tx.Add("runs", 1)
		if job.Attempt == 1 {
			panic("boom")
		}
		stop()
		_, err := job.Tx.Commit(ctx) // the worker must not commit it again
		return err
	}))
	want(t, must(db.Counter("runs").Get(t.Context())), 1)
	want(t, must(db.Queue("q").Length(t.Context())), insi.QueueLength{})
	want(t, strings.Count(logged.String(), "level=ERROR"), 1)
	want(t, strings.Contains(logged.String(), "panic: boom"), true)
}

func TestContextOfAJobEndsWithItsLease(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	must(db.Queue("q", insi.WithLease(time.Hour)).Push(ctx, nil))
	job := must(db.Queue("q").Pop(ctx, 0))
	wantErr(t, job.Extend(ctx, 2*time.Second)) // each attempt gets only a quarter of this
	<-job.Context().Done()
	wantErr(t, context.Cause(job.Context()), insi.ErrLeaseLost)
}

// HTTP/2 has 100 streams on a connection.
func TestManyWaitersShareAClient(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), connect(t)
	var all sync.WaitGroup
	for range 120 {
		all.Go(func() {
			lock := must(db.Lock(ctx, "l", insi.LockOptions{}))
			defer lock.Release()
			old, _ := db.Get(ctx, "k")
			must(db.Set(ctx, "k", append(old.Value, 'x')))
		})
	}
	all.Wait()
	want(t, len(must(db.Get(ctx, "k")).Value), 120)
}

func TestContextBoundsOnlyTheWaitForALock(t *testing.T) {
	t.Parallel()
	db := connect(t)
	ctx, cancel := context.WithCancel(t.Context())
	lock := must(db.Lock(ctx, "l", insi.LockOptions{}))
	cancel()
	ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := db.Lock(ctx, "l", insi.LockOptions{})
	wantErr(t, err, context.DeadlineExceeded)
	want(t, lock.Lost(), false)
	wantErr(t, lock.Release())
	wantErr(t, lock.Release())
	wantErr(t, lock.Context().Err(), context.Canceled)
}

func TestCloseLeavesNothingBehind(t *testing.T) {
	token := insi.WithToken(newKey().Key)
	ctx, other := t.Context(), connect(t, token)
	must(other.Queue("q").Push(ctx, nil))
	before := runtime.NumGoroutine()

	db := connect(t, token)
	lock := must(db.Lock(ctx, "l", insi.LockOptions{}))
	must(db.Register(ctx, "me", nil, time.Hour))
	mirror := must(db.Mirror(ctx, ""))
	must(db.Blobs().Put(ctx, "b", bytes.NewReader(make([]byte, 1<<20)), insi.PutOptions{}))
	must(db.Blobs().Get(ctx, "b"))
	db.Subscribe(ctx, "never read", "")
	events := db.Subscribe(ctx, "t", "")
	began, closing, ended := make(chan bool), make(chan bool), make(chan error, 2)
	go func() {
		defer close(closing)
		ended <- db.Every(ctx, "e", time.Hour, func(context.Context) error { began <- true; return nil })
	}()
	go func() {
		ended <- db.Queue("q").Work(ctx, 4, func(_ context.Context, job *insi.Job) error {
			began <- true
			<-closing
			job.Tx.Holds(lock).Set("done", nil)
			return nil
		})
	}()
	waiter := make(chan error)
	go func() { _, err := db.Queue("empty").Pop(ctx, time.Hour); waiter <- err }()
	<-began
	<-began

	wantErr(t, db.Close())
	wantErr(t, errors.Join(<-ended, <-ended))
	wantErr(t, <-waiter, insi.ErrClosed)
	wantErr(t, mirror.Err(), insi.ErrClosed)
	for _, err := range events {
		wantErr(t, err, insi.ErrClosed)
	}
	_, err := db.Get(ctx, "done")
	wantErr(t, err, insi.ErrClosed)
	eventually(t, func() string {
		var stacks strings.Builder
		pprof.Lookup("goroutine").WriteTo(&stacks, 1)
		return stacks.String()
	}, func() bool { return runtime.NumGoroutine() <= before })

	must(other.Get(ctx, "done"))
	must(other.TryLock(ctx, "l", insi.LockOptions{}))
	_, err = other.Cache().Get(ctx, "me")
	wantErr(t, err, insi.ErrNotFound)
}

// A heapProbe is an empty reader that notes the size of the live heap.
type heapProbe struct{ peak uint64 }

func (p *heapProbe) Read([]byte) (int, error) {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	p.peak = max(p.peak, stats.HeapAlloc)
	return 0, io.EOF
}

func TestBlobsTakeNoMemory(t *testing.T) {
	const size = 32 << 20
	ctx, blobs := t.Context(), connect(t).Blobs()
	sent, received, probe := sha256.New(), sha256.New(), &heapProbe{}
	content := io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), size), sent)
	must(blobs.Put(ctx, "big", io.MultiReader(content, probe), insi.PutOptions{}))
	blob := must(blobs.Get(ctx, "big"))
	defer blob.Close()
	want(t, must(io.Copy(received, io.MultiReader(io.LimitReader(blob, size/2), probe, blob))), size)
	want(t, string(received.Sum(nil)), string(sent.Sum(nil)))
	if probe.peak > size/4 {
		t.Errorf("the heap had %d bytes", probe.peak)
	}
}

func TestBlobReader(t *testing.T) {
	t.Parallel()
	ctx, blobs := t.Context(), connect(t).Blobs()
	for _, content := range []string{"", "0123456789"} {
		must(blobs.Put(ctx, "..", strings.NewReader(content), insi.PutOptions{}))
		blob := must(blobs.Get(ctx, ".."))
		defer blob.Close()
		wantErr(t, iotest.TestReader(blob, []byte(content)))
	}
	blob := must(blobs.Get(ctx, ".."))
	defer blob.Close()
	must(blobs.Put(ctx, "..", strings.NewReader("9876543210"), insi.PutOptions{IfIndex: blob.Index}))
	must(blob.Seek(5, io.SeekStart))
	_, err := io.ReadAll(blob)
	wantErr(t, err, insi.ErrPreconditionFailed)
}

func TestFailingSourceStoresNoBlob(t *testing.T) {
	t.Parallel()
	ctx, blobs := t.Context(), connect(t).Blobs()
	broken := errors.New("broken disk")
	_, err := blobs.Put(ctx, "b", io.MultiReader(strings.NewReader("half"), iotest.ErrReader(broken)), insi.PutOptions{})
	wantErr(t, err, broken)
	_, err = blobs.Stat(ctx, "b")
	wantErr(t, err, insi.ErrNotFound)
}

func TestBufferThatWasCopiedIsAtItsEnd(t *testing.T) {
	t.Parallel()
	ctx, blobs := t.Context(), connect(t).Blobs()
	buffer := bytes.NewBuffer(make([]byte, 0, 512))
	must(blobs.Put(ctx, "empty", buffer, insi.PutOptions{}))
	buffer.WriteString("\x00report")
	must(io.Copy(sha256.New(), buffer))
	_, err := blobs.Put(ctx, "b", buffer, insi.PutOptions{})
	wantErr(t, err, insi.ErrBadRequest)
}

func TestRawReadsGiveTheSameEntriesThroughOldNodesAndProxies(t *testing.T) {
	t.Parallel()
	for _, dropped := range []string{"nothing", "raw", "Insi-Index", "Insi-TTL", "Content-Type"} {
		proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(endpoint)))
		proxy.ModifyResponse = func(resp *http.Response) error { resp.Header.Del(dropped); return nil }
		var rawReads atomic.Int32
		ctx, db := t.Context(), fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			if query.Has("raw") {
				rawReads.Add(1)
			}
			query.Del(dropped)
			r.URL.RawQuery = query.Encode()
			proxy.ServeHTTP(w, r)
		})
		for _, value := range []string{strings.Repeat("\xff\x00", 50_000), `{"data":"other"}`, "", "<html>"} {
			index := must(db.Set(ctx, "a &b", []byte(value)))
			must(db.Cache().Set(ctx, "a &b", []byte(value), time.Hour))
			stored, cached := must(db.Get(ctx, "a &b")), must(db.Cache().Get(ctx, "a &b"))
			want(t, stored.Exists() && stored.Text() == value && stored.Index == index && stored.TTL == 0, true)
			want(t, cached.Exists() && cached.Text() == value && cached.Index == 0, true)
			want(t, cached.TTL.Round(10*time.Minute), time.Hour)
			must(db.Tx().Check(stored).Check(cached).Delete("a &b").Commit(ctx))
		}
		want(t, rawReads.Load() >= 7, dropped == "nothing" || dropped == "Content-Type")
	}
}
