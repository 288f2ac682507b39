package insi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	callsPerCheck     = 20
	checkInterval     = 2 * time.Second
	pauseAfterFailure = 10 * time.Second
	retryInterval     = 30 * time.Second
	pingTimeout       = 2 * time.Second
)

// A router paces the checks for the leader. Calls trigger them, so an idle client sends nothing
// and has no goroutine.
type router struct {
	follows bool

	mu                    sync.Mutex
	calls                 int // since the last check
	failures              int
	leader                string
	nextCheck, nextSearch time.Time
}

func (c *Client) index(node uint64) int { return int(node % uint64(len(c.endpoints))) }

func (c *Client) endpoint(node uint64) string { return c.endpoints[c.index(node)] }

// nodeFor returns where a request goes. Streams do not follow the leader, because a node limits
// their number.
func (c *Client) nodeFor(r *request) uint64 {
	if r.isStream {
		return c.home.Load()
	}
	return c.moves.Load()
}

// leave moves calls and streams from this node to the next, unless they have already left it.
func (c *Client) leave(node uint64) {
	r := &c.router
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures++
	r.nextCheck = time.Now().Add(pauseAfterFailure)
	if node != c.moves.Load() && node != c.home.Load() {
		return
	}
	for _, position := range []*atomic.Uint64{&c.moves, &c.home} {
		if c.endpoint(position.Load()) == c.endpoint(node) {
			position.Add(1)
		}
	}
}

// leaveFor moves the calls and streams that use one endpoint to another.
func (c *Client) leaveFor(from, to int) {
	r := &c.router
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures++
	r.nextCheck = time.Now().Add(pauseAfterFailure)
	for _, position := range []*atomic.Uint64{&c.moves, &c.home} {
		if c.index(position.Load()) == from {
			position.Add(uint64((to - from + len(c.endpoints)) % len(c.endpoints)))
		}
	}
}

// returnHome moves calls back to the streams' node after a 429, because limits count per node.
func (c *Client) returnHome(node uint64) {
	r := &c.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if node != c.moves.Load() {
		return
	}
	r.failures++
	r.nextCheck = time.Now().Add(retryInterval)
	for c.endpoint(node) != c.endpoint(c.home.Load()) {
		node++
	}
	c.moves.Store(node)
}

// countCall notes a call that a node has served, and starts a check if one is due.
func (c *Client) countCall() {
	if !c.wasServed.Load() {
		c.wasServed.Store(true)
	}
	r := &c.router
	if !r.follows {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls++; r.calls < callsPerCheck || time.Now().Before(r.nextCheck) {
		return
	}
	r.calls, r.nextCheck = 0, time.Now().Add(retryInterval) // it stays if a proxy hides /ping
	if ctx, end, err := c.connections.enter(context.Background()); err == nil {
		go func(failures int) {
			defer end()
			c.checkLeader(ctx, failures)
		}(r.failures)
	}
}

// checkLeader moves to the leader, unless the number of failures changes meanwhile.
func (c *Client) checkLeader(ctx context.Context, failures int) {
	r, node := &c.router, c.moves.Load()
	here := c.ping(ctx, node)
	if here.Node == "" {
		return
	}
	if r.beginSearch(here) {
		for other := node + 1; other < node+uint64(len(c.endpoints)); other++ {
			if c.ping(ctx, other) == (pingReply{here.Leader, here.Leader}) {
				node = other
				break
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failures == failures {
		c.moves.Store(node)
		r.nextCheck = time.Now().Add(checkInterval)
	}
}

// beginSearch reports whether to ping the other endpoints. Searches for one leader are rare: it may
// be out of reach, or behind load balancers.
func (r *router) beginSearch(here pingReply) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	isDue := here.Leader != r.leader || time.Now().After(r.nextSearch)
	r.leader = here.Leader
	if !isDue || here.Leader == "" || here.Leader == here.Node {
		return false
	}
	r.nextSearch = time.Now().Add(retryInterval)
	return true
}

type pingReply struct{ Node, Leader string }

// ping returns empty names if it fails.
func (c *Client) ping(ctx context.Context, node uint64) (names pingReply) {
	if _, data := c.inquire(ctx, c.endpoint(node)+"/ping", *c.authorization); json.Unmarshal(data, &names) != nil {
		return pingReply{}
	}
	return names
}

// inquire makes a GET about a node itself. The status is 0 without a response. It avoids attempt,
// whose failure would retire the connections that calls use.
func (c *Client) inquire(ctx context.Context, url string, authorization []string) (status int, body []byte) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil
	}
	req.Header["Authorization"] = authorization
	resp, err := c.pool.Load().calls.RoundTrip(req)
	if err != nil {
		return 0, nil
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(resp.Body, maxMessageBytes)); err != nil {
		return 0, nil
	}
	return resp.StatusCode, body
}
