package insi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	probeInterval = time.Second            // of silence before a probe, and between two rounds
	probePatience = 500 * time.Millisecond // until the next endpoint is asked, too
)

var errMoved = fmt.Errorf("%w, and another node is ready", errSilent)

// A prober notices an endpoint that has become silent, long before its attempts time out. It has
// one timer, which runs only while an attempt is unanswered.
type prober struct {
	mu        sync.Mutex
	endpoints []endpointState
	isArmed   bool
}

type endpointState struct {
	open        map[*openAttempt]bool
	answers     uint64
	due         time.Time // for a probe; zero if no attempt is unanswered
	hiddenUntil time.Time // a proxy hides /readyz
}

// An openAttempt is an attempt as the prober sees it. With a single endpoint it is nil.
type openAttempt struct {
	client   *Client
	at       *endpointState
	cancel   context.CancelCauseFunc   // nil if it must not be broken off
	progress atomic.Pointer[time.Time] // when it last sent a part of a large body
}

func (c *Client) newOpenAttempt(r *request, node uint64, cancel context.CancelCauseFunc) *openAttempt {
	if len(c.endpoints) == 1 {
		return nil
	}
	isBackup := r.isBulk && r.wait > 0 // it cannot resume
	// A large call moves only once in all: in a narrow tunnel, it holds up the probes itself.
	hasMoved := slices.Contains(r.movedFrom, c.index(node)) || len(r.movedFrom) > 0 && len(r.body) > maxCallBytes
	if r.effect == writesOnce || isBackup || hasMoved {
		cancel = nil
	}
	return &openAttempt{client: c, at: &c.prober.endpoints[c.index(node)], cancel: cancel}
}

// roundTrip sends req, which was made from r, and waits for the head of its response.
func (a *openAttempt) roundTrip(transport *http.Transport, r *request, req *http.Request) (_ *http.Response, err error) {
	if a == nil {
		return transport.RoundTrip(req)
	}
	if len(r.body) > slowestUpload {
		req.Body = io.NopCloser(io.TeeReader(req.Body, a))
	}
	a.beginWait()
	defer func() { a.endWait(err == nil) }()
	if r.wait > 0 && r.lineEnded != nil && r.path == "/lock/acquire" {
		return keepPlace(transport, req, r.lineEnded)
	}
	return transport.RoundTrip(req)
}

// keepPlace is RoundTrip, except that a request which is moved stays open until its copy can have
// taken its place. A node that is merely slow would otherwise remove it from the line.
func keepPlace(transport *http.Transport, req *http.Request, lineEnded <-chan struct{}) (*http.Response, error) {
	ctx := req.Context()
	open, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		if context.Cause(ctx) == errMoved {
			select {
			case <-time.After(pingTimeout):
			case <-lineEnded:
			}
		}
		cancel()
	})
	outcomes := make(chan outcome[*http.Response], 1)
	go func() {
		resp, err := transport.RoundTrip(req.WithContext(open))
		outcomes <- outcome[*http.Response]{result: resp, err: err}
	}()
	select {
	case o := <-outcomes:
		return o.result, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// beginWait notes that the attempt waits for a response, or for more of its body.
func (a *openAttempt) beginWait() {
	if a == nil {
		return
	}
	p := &a.client.prober
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.at.open[a] = true; a.at.due.IsZero() {
		a.at.due = time.Now().Add(probeInterval)
	}
	if !p.isArmed {
		p.isArmed = true
		time.AfterFunc(probeInterval, a.client.checkSilence)
	}
}

// endWait ends that wait. Without an answer the probe stays due, even if the caller has left.
func (a *openAttempt) endWait(isAnswered bool) {
	if a == nil {
		return
	}
	a.client.prober.mu.Lock()
	defer a.client.prober.mu.Unlock()
	if delete(a.at.open, a); isAnswered {
		a.at.answers++
		a.at.postpone()
	}
}

// Write gets a copy of each part of a large body that is sent.
func (a *openAttempt) Write(part []byte) (int, error) {
	now := time.Now()
	a.progress.Store(&now)
	return len(part), nil
}

func (a *openAttempt) canMove() bool {
	progress := a.progress.Load()
	return a.cancel != nil && (progress == nil || time.Since(*progress) > probeInterval)
}

func (e *endpointState) postpone() {
	if e.due = (time.Time{}); len(e.open) > 0 {
		e.due = time.Now().Add(probeInterval)
	}
}

// checkSilence begins a round of probes if one is due, and sets the timer again.
func (c *Client) checkSilence() {
	p := &c.prober
	p.mu.Lock()
	defer p.mu.Unlock()
	first := -1
	for i := range p.endpoints {
		e := &p.endpoints[i]
		isLeft := len(e.open) == 0 && i != c.index(c.moves.Load()) && i != c.index(c.home.Load())
		if isLeft || time.Now().Before(e.hiddenUntil) {
			e.postpone()
		}
		if !e.due.IsZero() && (first < 0 || e.due.Before(p.endpoints[first].due)) {
			first = i
		}
	}
	if p.isArmed = first >= 0; !p.isArmed {
		return
	}
	e := &p.endpoints[first]
	pause := time.Until(e.due)
	if pause <= 0 {
		pause = probeInterval
		e.postpone()
		go c.probeRound(first, e.answers)
	}
	time.AfterFunc(pause, c.checkSilence)
}

// probeRound asks a silent endpoint whether it is ready, and then the others in turn. Earlier probes
// stay open, because a distant node needs more than probePatience.
func (c *Client) probeRound(silent int, answers uint64) {
	ctx, end, err := c.connections.enter(context.Background())
	if err != nil {
		return
	}
	defer end()
	type result struct {
		index             int
		isReady, isHidden bool
	}
	count := len(c.endpoints)
	results := make(chan result, count)
	for asked, ended := 0, 0; ended < count; {
		if asked < count {
			go func(index int) {
				isReady, isHidden := c.probe(ctx, index)
				results <- result{index, isReady, isHidden}
			}((silent + asked) % count)
			asked++
		}
		select {
		case <-time.After(probePatience):
		case r := <-results:
			ended++
			if r.index == silent && (r.isReady || r.isHidden) {
				return
			}
			if r.isReady {
				c.moveAttempts(silent, r.index, answers)
				return
			}
		}
	}
}

func (c *Client) probe(ctx context.Context, index int) (isReady, isHidden bool) {
	p, e := &c.prober, &c.prober.endpoints[index]
	p.mu.Lock()
	isHidden = time.Now().Before(e.hiddenUntil)
	p.mu.Unlock()
	if isHidden {
		return false, true
	}
	status, data := c.inquire(ctx, c.endpoints[index]+"/readyz", nil)
	switch status {
	case 0, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return false, false
	}
	var health struct{ Status string }
	isReady = status == http.StatusOK && json.Unmarshal(data, &health) == nil && health.Status == "ok"
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.answers++; !isReady {
		e.hiddenUntil = time.Now().Add(retryInterval)
	}
	return isReady, !isReady
}

// moveAttempts leaves an endpoint for another, unless its number of answers has changed.
func (c *Client) moveAttempts(from, to int, answers uint64) {
	c.prober.mu.Lock()
	defer c.prober.mu.Unlock()
	if e := &c.prober.endpoints[from]; e.answers == answers {
		c.leaveFor(from, to)
		for a := range e.open {
			if a.canMove() {
				a.cancel(errMoved)
			}
		}
	}
}
