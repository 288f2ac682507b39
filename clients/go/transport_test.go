package insi_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"insi.internal/insi"
)

// fakeNode returns a client of a server that plays a node. handle gets the number of the request,
// from 1.
func fakeNode(t *testing.T, handle func(int32, http.ResponseWriter, *http.Request), options ...insi.Option) *insi.Client {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handle(requests.Add(1), w, r)
	}))
	t.Cleanup(server.Close)
	return connect(t, append(options, insi.WithEndpoints(server.URL))...)
}

// A lateTimeout is a context whose time begins only when a call first waits for it. An ordinary one
// could expire during a pause, before the call has done anything.
type lateTimeout struct {
	context.Context
	begin func()
	done  chan struct{}
}

func withLateTimeout(d time.Duration) context.Context {
	done := make(chan struct{})
	begin := sync.OnceFunc(func() { time.AfterFunc(d, func() { close(done) }) })
	return lateTimeout{context.Background(), begin, done}
}

func (l lateTimeout) Done() <-chan struct{} {
	l.begin()
	return l.done
}

func (l lateTimeout) Err() error {
	select {
	case <-l.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// On a connection that it has used before, net/http would repeat the request by itself, and the
// library would see only the second response.
func TestHiddenReplayDoesNotHideAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	db := fakeNode(t, func(number int32, w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		switch number {
		case 1:
			io.WriteString(w, `{"index":1}`)
		case 2:
			panic(http.ErrAbortHandler)
		default:
			http.Error(w, `{"error_type":"AUTHENTICATION_FAILED"}`, http.StatusUnauthorized)
		}
	})
	must(db.Set(t.Context(), "k", nil))
	_, err := db.Set(t.Context(), "k", nil)
	wantErr(t, err, insi.ErrOutcomeUnknown)
	want(t, errors.Is(err, insi.ErrAuthenticationFailed), false)
}

// The library gives such a GET a body, so that net/http does not repeat it.
func TestGETThatWritesWorksWithHTTP2(t *testing.T) {
	t.Parallel()
	var created struct{ Alias string }
	wantErr(t, connect(t).Call(t.Context(), "/alias/set", nil, &created))
	want(t, created.Alias != "", true)
}

func TestCallsWaitForAConnectionButRenewalsDoNot(t *testing.T) {
	t.Parallel()
	var open atomic.Int32
	release := make(chan struct{})
	db := fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/get") {
			open.Add(1)
			<-release
		}
		io.WriteString(w, `{"data":""}`)
	}, insi.WithConnections(2), insi.WithTimeout(time.Minute))
	var all sync.WaitGroup
	for range 2 {
		all.Go(func() { must(db.Get(t.Context(), "k")) })
	}
	eventually(t, func() string { return "two calls are not under way" }, func() bool { return open.Load() == 2 })
	_, err := db.Set(withLateTimeout(100*time.Millisecond), "k", nil)
	wantErr(t, err, insi.ErrUnavailable)
	wantText(t, err.Error(), "WithConnections")
	must(db.Register(t.Context(), "me", nil, time.Hour))
	close(release)
	all.Wait()
}

func TestRenewalsThatHangHoldUpNoOthers(t *testing.T) {
	t.Parallel()
	var hanging atomic.Int32
	db := fakeNode(t, func(int32, http.ResponseWriter, *http.Request) {
		hanging.Add(1)
		<-t.Context().Done()
	}, insi.WithConnections(1), insi.WithTimeout(time.Minute))
	for range 20 {
		go db.Register(t.Context(), "me", nil, time.Hour)
	}
	eventually(t, func() string { return "the renewals wait for each other" }, func() bool { return hanging.Load() >= 20 })
}

func TestDroppedClientClosesItsConnections(t *testing.T) {
	t.Parallel()
	var isClosed atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) { isClosed.Store(state == http.StateClosed) }
	server.Start()
	defer server.Close()
	wantErr(t, must(insi.Connect(insi.WithEndpoints(server.URL))).Call(t.Context(), "/ping", nil, nil))
	eventually(t, func() string { return "the connection stays" }, func() bool { runtime.GC(); return isClosed.Load() })
}

func TestEndOfContextTellsWhetherAWriteWasSent(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	db := fakeNode(t, func(_ int32, _ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		cancel()
		<-r.Context().Done()
	})
	_, err := db.Set(ctx, "k", nil)
	wantErr(t, err, insi.ErrOutcomeUnknown, context.Canceled)
	_, err = db.Set(ctx, "k", nil)
	want(t, err, context.Canceled)
}

func TestShortDeadlinesLeaveAFrozenNode(t *testing.T) {
	t.Parallel()
	frozen := must(net.Listen("tcp", "127.0.0.1:0"))
	defer frozen.Close()
	db := connect(t, insi.WithEndpoints("http://"+frozen.Addr().String(), endpoint))
	eventually(t, func() string { return "the client stays with the frozen node" }, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		return db.Call(ctx, "/ping", nil, nil) == nil
	})
}

func TestBrokenUploadStartsAgainOnlyIfItCanSeek(t *testing.T) {
	t.Parallel()
	content := make([]byte, 32<<20) // more than the sockets hold
	db := fakeNode(t, func(number int32, w http.ResponseWriter, r *http.Request) {
		if number != 2 {
			io.CopyN(io.Discard, r.Body, 1000)
			panic(http.ErrAbortHandler)
		}
		if must(io.Copy(io.Discard, r.Body)) == int64(len(content)) {
			io.WriteString(w, `{"index":7}`)
		}
	})
	buffer := bytes.NewBuffer(content)
	want(t, must(db.Blobs().Put(t.Context(), "b", buffer, insi.PutOptions{})), 7)
	_, err := db.Blobs().Put(t.Context(), "b", buffer, insi.PutOptions{})
	wantErr(t, err, insi.ErrBadRequest) // the buffer is at its end
	_, err = db.Blobs().Put(t.Context(), "b", io.MultiReader(bytes.NewReader(content)), insi.PutOptions{})
	wantErr(t, err, insi.ErrUnavailable)
}

func TestDamagedBackupIsAnError(t *testing.T) {
	t.Parallel()
	db := fakeNode(t, func(_ int32, w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 100)) })
	wantErr(t, db.Admin().Backup(t.Context(), io.Discard), insi.ErrBadResponse)
}

func TestUnknownCAIsNamed(t *testing.T) {
	t.Parallel()
	db := must(insi.Connect(insi.WithTLS(&tls.Config{RootCAs: x509.NewCertPool()}), insi.WithTimeout(5*time.Minute)))
	defer db.Close()
	_, err := db.Set(t.Context(), "k", nil)
	wantErr(t, err, insi.ErrUnavailable)
	want(t, errors.As(err, new(x509.UnknownAuthorityError)), true)
}

// A valve passes bytes on until it is shut, and then drops them.
type valve struct {
	io.Writer
	isShut func() bool
}

func (v valve) Write(p []byte) (int, error) {
	if v.isShut() {
		return len(p), nil
	}
	return v.Writer.Write(p)
}

// balancer returns an endpoint that leads to the node, and a function that freezes the connections
// that exist by then.
func balancer(t *testing.T) (url string, freeze func() (connections int32)) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	var accepted, frozen atomic.Int32
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			node := must(net.Dial("tcp", strings.TrimPrefix(endpoint, "https://")))
			number := accepted.Add(1)
			isShut := func() bool { return number <= frozen.Load() }
			go func() { io.Copy(valve{node, isShut}, client); node.Close() }()
			go func() { io.Copy(valve{client, isShut}, node); client.Close() }()
		}
	}()
	return "https://" + listener.Addr().String(), func() int32 {
		frozen.Store(accepted.Load())
		return frozen.Load()
	}
}

// net/http repeats a request whose connection breaks, and Close breaks them one by one.
func TestCloseRepeatsNoRequest(t *testing.T) {
	const calls = 16
	for range 20 {
		var requests atomic.Int32
		var warm, held, callers sync.WaitGroup
		warm.Add(2 * calls)
		held.Add(calls)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/ping") {
				return // a probe
			}
			switch number := requests.Add(1); {
			case number <= 2*calls:
				warm.Done()
				warm.Wait() // so each has a connection of its own
				io.WriteString(w, "{}")
			case number <= 3*calls:
				held.Done()
				<-r.Context().Done()
			}
		}))
		db := connect(t, insi.WithEndpoints(server.URL), insi.WithConnections(2*calls))
		start := func(count int) {
			callers.Add(count)
			for range count {
				go func() { db.Call(t.Context(), "/ping", nil, nil); callers.Done() }()
			}
		}
		start(2 * calls)
		callers.Wait()
		start(calls)
		held.Wait()
		db.Close()
		callers.Wait()
		server.Close()
		want(t, requests.Load(), 3*calls)
	}
}

// With one endpoint, each new attempt would be another stream on the same dead connection.
func TestFrozenHTTP2ConnectionIsLeft(t *testing.T) {
	t.Parallel()
	url, freeze := balancer(t)
	ctx, db := t.Context(), connect(t, insi.WithEndpoints(url))
	events := db.Subscribe(ctx, "t", "")
	must(db.Counter("n").Add(ctx, 1))
	want(t, freeze(), 1) // the stream and the call have shared it
	must(db.Tx().Add("n", 1).Publish("t", "after").Commit(ctx))
	want(t, must(db.Counter("n").Get(ctx)), 2)
	for event, err := range events {
		wantErr(t, err)
		want(t, string(event.Bytes()), "after")
		break
	}
}

// The probe shares the frozen connection. Without it, the pings of HTTP/2 would take 5 s, and the
// client would then try the second endpoint.
func TestAProbeMovesAWriteFromAFrozenHTTP2Connection(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	electing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			calls.Add(1)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer electing.Close()
	url, freeze := balancer(t)
	counter := connect(t, insi.WithEndpoints(url, electing.URL, endpoint)).Counter("n")
	must(counter.Add(t.Context(), 1))
	freeze()
	want(t, must(counter.Add(t.Context(), 1)), 2)
	want(t, calls.Load(), 0)
}

// No ping has found the connection dead by the time that the call gives up.
func TestShortDeadlinesLeaveAFrozenHTTP2Connection(t *testing.T) {
	t.Parallel()
	url, freeze := balancer(t)
	db := connect(t, insi.WithEndpoints(url))
	wantErr(t, db.Call(t.Context(), "/ping", nil, nil))
	frozen := freeze()
	db.Call(withLateTimeout(1100*time.Millisecond), "/ping", nil, nil)
	// The next call ends at its first connection, so it cannot wait for a ping to fail.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { cancel() }}
	db.Call(httptrace.WithClientTrace(ctx, trace), "/ping", nil, nil)
	eventually(t, func() string { return "the client stays with its connection" }, func() bool { return freeze() > frozen })
}
