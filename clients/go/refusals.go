package insi

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// attemptsAtProxies is how often a call is tried at least, while proxies refuse it.
const attemptsAtProxies = 3

// refusalPatience is how long a refused request is repeated at least. Tests shorten it.
var refusalPatience = time.Minute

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

// untried returns the first node from this one on that is missing from the tally, or else this one.
func (c *Client) untried(node uint64, tried tally) uint64 {
	for len(tried) < len(c.endpoints) && tried[c.index(node)] != nil {
		node++
	}
	return node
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

// mayBeStray reports whether to try again at once, because only one replica of a proxy may refuse
// the call.
func (c *Client) mayBeStray(tried tally, refusals int) bool {
	refusal, count := tried.refusal()
	return count == len(c.endpoints) && refusal.Code == ErrBadResponse && refusals < attemptsAtProxies && c.wasServed.Load()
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

func isFull(err error) bool { return isAny(err, ErrStorageFull, ErrQuotaExceeded) }

// isOutage reports whether a call has failed as any other would have, so that it may succeed later.
func isOutage(err error) bool { return isAny(err, ErrUnavailable, ErrOutcomeUnknown) }

// isPassingRefusal reports whether the endpoints have refused a call, and may not do so for ever.
func (c *Client) isPassingRefusal(err error) bool {
	return isEndpointRefusal(err) && !isOutage(err) && !c.isFatal(err)
}

// retryRefusals repeats a call while a proxy refuses it, and mayWait agrees. No quick check can
// tell a firewall, which refuses one request for ever, from a fault that passes. So the call fails
// only if probe reaches a node, after refusalPatience and the lease have passed.
func (c *Client) retryRefusals(ctx context.Context, lease time.Duration, call, probe func() error,
	mayWait func(failures int, refusal error) bool) error {
	var deadline time.Time
	for failures := 1; ; failures++ {
		err := call()
		if err == nil || !c.isPassingRefusal(err) || !mayWait(failures, err) {
			return err
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(max(refusalPatience, lease))
		}
		if time.Now().After(deadline) {
			if failure := probe(); !isOutage(failure) && !c.isPassingRefusal(failure) {
				return call() // the route may have returned just before the probe
			}
			deadline = time.Time{}
		}
		if !c.sleep(ctx, backoff(failures, firstPause, refusalPatience/30)) {
			return giveUp(false, c.interrupted(ctx), err)
		}
	}
}
