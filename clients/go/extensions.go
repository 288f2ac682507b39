package insi

import (
	"context"
	"maps"
	"sync"
	"time"
)

// extensions are the requests in flight of the commits that hold one job. Each extends the lease by
// the length that it was first sent with, because a retry must have the same body. So it can undo a
// longer extension.
type extensions struct {
	mu       sync.Mutex
	length   time.Duration                   // for the next request
	inFlight map[chan struct{}]time.Duration // a channel is closed when its request has ended
	shortest time.Duration                   // of the last renewal, and the requests that overlap it
}

// add returns the length for a request that is sent now. Call end when the request has ended.
func (e *extensions) add() (length time.Duration, end func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.inFlight == nil {
		e.inFlight = map[chan struct{}]time.Duration{}
	}
	ended := make(chan struct{})
	e.inFlight[ended], e.shortest = e.length, min(e.shortest, e.length)
	return e.length, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.inFlight, ended)
		close(ended)
	}
}

// beginRenewal precedes a renewal for ttl. Only one runs at a time.
func (e *extensions) beginRenewal(ttl time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.shortest = ttl
	for _, length := range e.inFlight {
		e.shortest = min(e.shortest, length)
	}
}

// confirmRenewal gives its ttl to later requests, and returns how much of it is certain.
func (e *extensions) confirmRenewal(ttl time.Duration) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.length = ttl
	return e.shortest
}

// awaitShorter waits for the requests so far that are shorter than the next one would be.
func (e *extensions) awaitShorter(ctx context.Context) error {
	e.mu.Lock()
	inFlight, ttl := maps.Clone(e.inFlight), e.length
	e.mu.Unlock()
	for ended, length := range inFlight {
		if length < ttl {
			select {
			case <-ended:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}
