package insi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"
)

const (
	// A refusal concerns only its request if the endpoint has served harmless ones after each of
	// this many. After a single one, a proxy's route may just have returned.
	confirmations   = 3
	harmlessPath    = "/limits?consistency=stale" // any token may read it, even without a leader
	harmlessTimeout = 2 * time.Second
)

// isEndpointRefusal reports whether an endpoint may refuse the client rather than this request:
// a proxy has lost its route, or leads to another cluster.
func isEndpointRefusal(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong,
		http.StatusRequestHeaderFieldsTooLarge:
		return false
	}
	return e.Status == http.StatusUnauthorized || e.Code == ErrBadResponse && !e.isTemporary()
}

// A tally has the last failure of a call at each endpoint that it has tried, by index.
type tally map[int]error

// refusal returns the most telling refusal by an endpoint, or nil, and how many there are.
func (t tally) refusal() (best *Error, count int) {
	for _, err := range t {
		if e, ok := err.(*Error); ok && isEndpointRefusal(e) {
			if count++; best == nil || e.Code == ErrAuthenticationFailed {
				best = e
			}
		}
	}
	return best, count
}

// finalRefusal returns the refusal that ends a call, or nil while another endpoint may yet serve
// it, as after an election.
func (c *Client) finalRefusal(tried tally) *Error {
	refusal, count := tried.refusal()
	if refusal == nil || len(tried) < len(c.endpoints) {
		return nil
	}
	mayRecover, isUnanimous := c.wasServed.Load() && 2*count < len(c.endpoints), true
	for _, err := range tried {
		e, ok := err.(*Error)
		mayRecover = mayRecover || errors.Is(err, errMoved) || // a node holds calls during an election
			ok && (e.Status == http.StatusServiceUnavailable || e.Code == ErrRateLimited)
		isUnanimous = isUnanimous && ok && e.Code == ErrAuthenticationFailed
	}
	if mayRecover && count <= len(c.endpoints)/2 {
		return nil
	}
	refusal.isUnanimous = isUnanimous
	return refusal
}

// findServing returns an endpoint that has refused a call, but through which harmless requests
// reach a node, or -1. Each check is longer than the confirmed ones, or a round robin could give
// only the call to the replica of a proxy that lacks the route.
func (c *Client) findServing(ctx context.Context, refused *request, tried tally, confirmed int,
	deadline time.Time) int {
	for index, err := range tried {
		isServed := isEndpointRefusal(err) && errors.Is(err, ErrBadResponse)
		for range confirmed + 1 {
			isServed = isServed && c.reachesNode(ctx, refused, index, deadline)
		}
		if isServed {
			return index
		}
	}
	return -1
}

// reachesNode sends one harmless request. A proxy may refuse all writes for a while, so a write is
// checked with a POST.
func (c *Client) reachesNode(ctx context.Context, refused *request, index int, deadline time.Time) bool {
	limit := min(harmlessTimeout, time.Until(deadline))
	if limit <= 0 {
		return false
	}
	harmless := &request{method: http.MethodGet, path: harmlessPath}
	if refused.effect != reads {
		harmless.method, harmless.body = http.MethodPost, []byte("{}")
	}
	var body struct{ Limits *struct{} }
	_, err := c.attempt(ctx, harmless, nil, uint64(index), limit, func(r *response) error {
		data, err := r.read()
		return errors.Join(err, json.Unmarshal(data, &body))
	})
	return body.Limits != nil || isAny(err, ErrForbidden, ErrMethodNotAllowed, ErrNoSuchCall)
}

// isFatal reports whether an error ends background work. After any other, a task tries again.
func (c *Client) isFatal(err error) bool {
	switch {
	case isAny(err, ErrUnavailable, ErrOutcomeUnknown):
		return false
	case isAny(err, ErrAuthenticationFailed, ErrBadResponse):
		var refusal *Error
		return !c.wasServed.Load() || errors.As(err, &refusal) && refusal.isUnanimous
	}
	return isAny(err, ErrClosed, ErrBadRequest, ErrForbidden, ErrNoSuchCall, ErrNotANumber)
}

// isOutage reports whether a call has failed as any other would have, so that it may succeed later.
func (c *Client) isOutage(err error) bool {
	if refusal := new(Error); errors.As(err, &refusal) && refusal.isBlocked {
		return false
	}
	return isAny(err, ErrUnavailable, ErrOutcomeUnknown) || isEndpointRefusal(err) && !c.isFatal(err)
}
