package insi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	laneWidth = 2 // requests of one class that may be under way before calls wait
	// longestHold is how long calls wait for requests that are slow, or hang.
	longestHold      = 20 * time.Millisecond
	maxRiderBytes    = 16 << 10 // a larger call would delay its neighbours
	maxPipelineBytes = 256 << 10
	maxPipelineCalls = 1000
	pipelineMemory   = time.Minute // until a node without pipelines is asked again
)

// errAlone is the result of a call that no node has applied, and that must be sent by itself.
var errAlone = errors.New("the call must travel alone")

// A lane lets the attempts of one class, reads or writes, travel together in POST /pipeline. An
// attempt waits only while the lane is full. Retries, slots and timeouts stay with each call.
type lane struct {
	mu       sync.Mutex
	underWay int
	era      int // only requests that began in this era count
	waiting  []*rider
	hold     *time.Timer // runs while calls wait
}

// A rider is one attempt of a call, on its way through a lane.
type rider struct {
	request *request
	slot    *slot
	done    chan struct{} // closed when the fields below it are set

	hasLeft bool  // guarded by the lane
	trip    *trip // guarded by the lane; nil before the departure

	response  response
	delivered bool
	err       error
}

// A trip is one request to /pipeline.
type trip struct {
	node   uint64
	pool   *pool
	riders []*rider
	body   []byte
	aboard atomic.Int32 // the riders that have not left
	ctx    context.Context
	cancel context.CancelFunc
}

// canRide reports whether the call may travel with others. A node applies the header Prefer to all
// calls of a pipeline, so reads ride only without it, and writes only with it.
func (r *request) canRide() bool {
	if r.effect == reads {
		return r.isSmall && len(r.path) <= maxRiderBytes
	}
	return r.effect == writes && r.isStrict && !r.isRenewal && !r.isLone &&
		len(r.body) <= maxRiderBytes
}

// travel is attempt, in a pipeline if the call finds its lane full. It updates node, because the
// client may move on while the call waits.
func (c *Client) travel(ctx context.Context, r *request, slot *slot, node *uint64, limit time.Duration,
	accept func(*response) error) (delivered bool, err error) {
	if !r.canRide() || c.lacksPipelines(*node) {
		return c.attempt(ctx, r, slot, *node, limit, accept)
	}
	l := &c.lanes[r.effect]
	l.mu.Lock()
	if l.underWay < laneWidth {
		l.underWay++
		defer c.arrive(l, l.era)
		l.mu.Unlock()
		return c.attempt(ctx, r, slot, *node, limit, accept)
	}
	me := &rider{request: r, slot: slot, done: make(chan struct{})}
	if l.waiting = append(l.waiting, me); len(l.waiting) == 1 {
		l.hold = time.AfterFunc(longestHold, func() { c.overtake(l, me) })
	}
	l.mu.Unlock()

	began, silence := time.Now(), time.NewTimer(limit)
	defer silence.Stop()
	select { // Close ends the requests ahead, and then the trip
	case <-me.done:
	case <-silence.C:
		return c.abandon(l, me, node, errSilent)
	case <-ctx.Done():
		return c.abandon(l, me, node, ctx.Err())
	}
	if me.err == errAlone {
		*node = c.moves.Load()
		return c.attempt(ctx, r, slot, *node, limit-time.Since(began), accept)
	}
	if *node = me.trip.node; me.err != nil {
		r.isLone = errors.Is(me.err, ErrOutcomeUnknown) // its result may be too large for a pipeline
		return me.delivered, me.err
	}
	return true, accept(&me.response)
}

// abandon takes a call out of its lane or its trip. The last one to leave ends the request.
func (c *Client) abandon(l *lane, me *rider, node *uint64, cause error) (delivered bool, _ error) {
	l.mu.Lock()
	me.hasLeft = true
	t := me.trip
	l.mu.Unlock()
	if t == nil {
		return false, cause
	}
	if t.aboard.Add(-1) == 0 {
		t.cancel()
	}
	if *node = t.node; cause == errSilent || cause == context.DeadlineExceeded && t.pool.isOld() {
		c.retire(t.pool)
	}
	return true, cause
}

// arrive frees the place of a request for the calls that wait.
func (c *Client) arrive(l *lane, era int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if era == l.era {
		l.underWay--
		c.depart(l)
	}
}

// overtake stops counting the requests that have held up first, so that later calls do not wait for
// them either.
func (c *Client) overtake(l *lane, first *rider) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) > 0 && l.waiting[0] == first {
		l.era, l.underWay = l.era+1, 0
		c.depart(l)
	}
}

// depart sends all calls that wait. l.mu must be held.
func (c *Client) depart(l *lane) {
	if len(l.waiting) == 0 {
		return
	}
	l.hold.Stop()
	var t *trip
	for _, one := range l.waiting {
		if one.hasLeft {
			continue
		}
		if t == nil {
			t = &trip{node: c.moves.Load(), pool: c.pool.Load()}
			t.ctx, t.cancel = context.WithCancel(context.Background())
		}
		if t.board(one); len(t.riders) == maxPipelineCalls || len(t.body) >= maxPipelineBytes {
			c.launch(l, t)
			t = nil
		}
	}
	if l.waiting = nil; t != nil {
		c.launch(l, t)
	}
}

func (c *Client) launch(l *lane, t *trip) {
	if len(t.riders) == 1 {
		t.cancel()
		t.riders[0].trip = nil
		t.riders[0].finish(false, errAlone)
		return
	}
	l.underWay++
	go func(era int) {
		defer t.cancel()
		data, delivered, err := c.sendTrip(t)
		c.arrive(l, era)
		t.distribute(data, delivered, err)
	}(l.era)
}

// board adds a call to the body. Its path, key and slot are the library's own, and need no escapes.
// The slot is read now, because the call hands it on when it leaves.
func (t *trip) board(one *rider) {
	r, separator := one.request, `,{"call":"`
	if len(t.riders) == 0 {
		separator = `{"do":[{"call":"`
	}
	t.body = append(append(append(t.body, separator...), r.path...), '"')
	if r.effect == writes {
		t.body = append(append(t.body, `,"body":`...), r.body...)
		t.body = append(append(append(t.body, `,"idempotency_key":"`...), r.key...), '"')
	}
	if one.slot != nil {
		t.body = append(append(append(t.body, `,"slot":"`...), one.slot.String()...), '"')
	}
	t.body = append(t.body, '}')
	one.trip, t.riders = t, append(t.riders, one)
	t.aboard.Add(1)
}

// sendTrip makes the request. Each rider keeps its own time limit.
func (c *Client) sendTrip(t *trip) (data []byte, delivered bool, err error) {
	first := t.riders[0].request
	r := &request{method: http.MethodPost, path: "/pipeline", body: append(t.body, "]}"...),
		effect: first.effect, isStrict: first.isStrict}
	delivered, err = c.attempt(t.ctx, r, nil, t.node, c.timeout, func(resp *response) (err error) {
		data, err = resp.read()
		return err
	})
	if refusal, ok := err.(*Error); ok && !refusal.isTemporary() {
		// An older node lacks the path, and a proxy may forbid it.
		isForeign := refusal.Code == ErrBadResponse && refusal.Status != http.StatusRequestEntityTooLarge
		if refusal.Status == http.StatusNotFound || isForeign {
			c.noPipelines.Store(c.endpoint(t.node), time.Now())
		}
		err = errAlone // each call gets its own response then
	}
	return data, delivered, err
}

func (c *Client) lacksPipelines(node uint64) bool {
	since, ok := c.noPipelines.Load(c.endpoint(node))
	return ok && time.Since(since.(time.Time)) < pipelineMemory
}

// distribute gives each rider its result, or the failure of the whole request.
func (t *trip) distribute(data []byte, delivered bool, err error) {
	var answer struct {
		Results []struct {
			Status     int             `json:"status"`
			Body       json.RawMessage `json:"body"`
			RetryAfter seconds         `json:"retry_after"`
		} `json:"results"`
	}
	if err == nil && (json.Unmarshal(data, &answer) != nil || len(answer.Results) != len(t.riders)) {
		err = fmt.Errorf("the response to a pipeline lacks its %d results", len(t.riders))
	}
	for i, one := range t.riders {
		path, _, _ := strings.Cut(one.request.path, "?")
		if whole, ok := err.(*Error); ok {
			own := *whole
			own.Path = path
			one.finish(delivered, &own)
		} else if err != nil {
			one.finish(delivered, err)
		} else if result := answer.Results[i]; result.Status/100 == 2 {
			one.response.data = result.Body
			one.finish(true, nil)
		} else if result.Status == http.StatusRequestEntityTooLarge && one.request.effect == reads {
			one.finish(false, errAlone) // the reads before it have filled the response
		} else {
			refusal := newRefusal(result.Status, result.Body, path, "a pipeline", path)
			refusal.RetryAfter = time.Duration(result.RetryAfter)
			one.finish(refusal.mayHaveWritten(), refusal)
		}
	}
}

func (me *rider) finish(delivered bool, err error) {
	me.delivered, me.err = delivered, err
	close(me.done)
}
