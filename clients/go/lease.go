package insi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const defaultTTL = 30 * time.Second // of a lock, and of a job's lease

// A lease is the time for which a lock or a job is ours. It counts from when a request was sent,
// so it ends here before it ends in the cluster.
type lease struct {
	lost   Code
	extend func(ctx context.Context, ttl time.Duration) error

	ctx      context.Context // ends with the lease
	cancel   context.CancelCauseFunc
	deadline atomic.Pointer[time.Time]
	expiry   *time.Timer // ends the lease, whatever a renewal is doing
	renewal  *time.Timer // nil unless the lease is kept

	mu      sync.Mutex // held during a renewal
	ttl     time.Duration
	certain time.Duration // how much of ttl counts, because no extension can have undone it
	due     time.Time     // for the next renewal

	extensions extensions
}

// begin starts the lease that a request has obtained, with left of its ttl. If the request has
// waited, nobody knows since when the time runs, so begin renews the lease first.
func (l *lease) begin(ctx context.Context, sent time.Time, left time.Duration) error {
	l.ctx, l.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	since := sent.Add(min(left-l.ttl, 0))
	if time.Since(since) > l.ttl/3 {
		since = time.Now()
		bounded, cancel := context.WithTimeout(ctx, l.ttl)
		defer cancel()
		if err := l.extend(bounded, l.ttl); err != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("%w: cannot renew it: %v", l.lost, err))
		}
	}
	l.expiry = time.AfterFunc(l.ttl, l.expire)
	l.certain, l.extensions.length = l.ttl, l.ttl
	l.count(since)
	return nil
}

func (l *lease) count(since time.Time) {
	deadline := since.Add(l.certain - l.certain/100) // the cluster's clock may run a little faster
	l.deadline.Store(&deadline)
	l.expiry.Reset(time.Until(deadline))
	if l.due = since.Add(l.certain / 3); l.renewal != nil {
		l.renewal.Reset(time.Until(l.due))
	}
}

func (l *lease) expire() { l.cancel(fmt.Errorf("%w: it was not renewed in time", l.lost)) }

// err returns why the lease has ended, or nil. It looks at the clock, because the timer is late
// after a pause of the process.
func (l *lease) err() error {
	if time.Now().After(*l.deadline.Load()) {
		l.expire()
	}
	return context.Cause(l.ctx)
}

// end ends the lease on purpose.
func (l *lease) end() {
	l.cancel(nil)
	l.expiry.Stop()
	if l.renewal != nil {
		l.renewal.Stop()
	}
}

// renew lets the lease last for ttl from now on; 0 stands for the last one. l.mu must be held.
func (l *lease) renew(ctx context.Context, ttl time.Duration) error {
	ttl = cmp.Or(ttl, l.ttl)
	sent := time.Now()
	l.extensions.beginRenewal(ttl)
	if err := l.extend(ctx, ttl); err != nil {
		l.revoke(err)
		return err
	}
	l.ttl, l.certain = ttl, l.extensions.confirmRenewal(ttl)
	if l.err() == nil {
		l.count(sent)
	}
	return nil
}

// revoke ends the lease if the error of a renewal shows its loss, and reports whether it did.
func (l *lease) revoke(err error) bool {
	switch {
	case errors.Is(err, l.lost):
		l.cancel(err)
	case errors.Is(err, ErrQueueNotFound):
		l.cancel(fmt.Errorf("%w: %w", l.lost, err))
	default:
		return false
	}
	return true
}

// keep has the lease renewed until ctx ends, which it must do with the lease at the latest. That
// takes only a timer, because most jobs are done before their first renewal.
func (l *lease) keep(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewal = time.AfterFunc(time.Until(l.due), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if ctx.Err() == nil && l.err() == nil && l.renew(ctx, 0) != nil {
			l.renewal.Reset(min(l.certain/10, time.Second))
		}
	})
}

// hold keeps the lease until it ends, or until ctx does. No renewal is under way when it returns.
func (l *lease) hold(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	l.keep(ctx)
	<-ctx.Done()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewal.Stop()
}

// renew posts a renewal. Each attempt gets a quarter of the ttl, so that a frozen node leaves time
// for another.
func (c *Client) renew(ctx context.Context, path string, body fields, ttl time.Duration) error {
	r, err := body.request(path)
	if err == nil {
		r.isRenewal, r.patience = true, min(max(ttl/4, 50*time.Millisecond), attemptTimeout)
		_, err = c.do(ctx, r, nil)
	}
	return err
}
