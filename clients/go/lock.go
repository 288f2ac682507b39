package insi

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// LockOptions are the options of an acquisition. The zero value is a lock for one holder.
type LockOptions struct {
	TTL   time.Duration // how long the lock outlives its holder; 30 seconds by default
	Wait  time.Duration // how long Lock waits; by default until its context ends
	Owner string        // tells people who holds the lock
	Limit int           // of holders at a time; 1 by default
}

// A Lock is a lock that is held. The client renews it until it is released or lost.
type Lock struct {
	Key string
	// Fence grows with each acquisition. Another store can refuse a smaller one than its last.
	Fence uint64

	lease      lease
	stop       func() error
	isReleased atomic.Bool
}

// Lock waits in line for a lock, also through outages and while a proxy refuses all acquisitions.
// If a proxy refuses only this one, Lock gives up after a minute.
//
// It returns [ErrConflict] if options.Wait passes first. ctx bounds only the wait: the lock is held
// until [Lock.Release] or [Client.Close]. If the lock is granted just as ctx ends, the client
// releases it.
func (c *Client) Lock(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	c.allowTiny("wait", options.Wait)
	until := time.Now().Add(cmp.Or(options.Wait, math.MaxInt64/2))
	var lock *Lock
	err := c.retryAcquire(ctx, key, until, func() (err error) {
		lock, err = c.acquire(ctx, key, options, time.Until(until))
		return err
	})
	return lock, err
}

// retryAcquire repeats an acquisition through outages and a proxy's refusals, while time is left.
func (c *Client) retryAcquire(ctx context.Context, key string, until time.Time, acquire func() error) error {
	// A proxy in maintenance may pass reads. Without a key, this write takes no lock.
	probe := func() error { return c.post(ctx, "/lock/acquire", fields{}, nil) }
	mayWait := func(failures int, refusal error) bool {
		if failures == 1 {
			c.report("cannot acquire a lock yet", refusal, "key", key)
		}
		return time.Now().Before(until)
	}
	for failures := 1; ; failures++ {
		err := c.retryRefusals(ctx, 0, acquire, probe, mayWait)
		mayPass := (isAny(err, ErrLockLost) || isOutage(err)) && !isMisconfigured(err)
		if !mayPass || ctx.Err() != nil || time.Now().After(until) {
			return err
		}
		c.report("cannot acquire a lock yet", err, "key", key)
		c.sleep(ctx, backoff(failures, firstPause, longestPause))
	}
}

// TryLock is Lock without a wait: it returns [ErrConflict] if the lock is not free.
func (c *Client) TryLock(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	return c.acquire(ctx, key, options, 0)
}

func (c *Client) acquire(ctx context.Context, key string, options LockOptions, wait time.Duration) (*Lock, error) {
	take := func(ctx context.Context, w waiter) (*Lock, error) { return c.hold(ctx, w, key, options) }
	lock, err := obtain(ctx, c, wait, take, func(late *Lock) { _ = late.Release() }) // it has protected nothing
	if locks, ok := ctx.Value(runLocksKey{}).(*runLocks); ok && err == nil {
		locks.add(lock)
	}
	return lock, err
}

// hold acquires a lock, and starts its renewals.
func (c *Client) hold(ctx context.Context, w waiter, key string, options LockOptions) (*Lock, error) {
	type grant struct {
		Fence uint64
		TTL   seconds
	}
	ttl := cmp.Or(options.TTL, defaultTTL)
	body := fields{"key": key, "ttl": ttl}.with("owner", options.Owner).with("limit", options.Limit)
	granted, sent, err := await[grant](ctx, w, "/lock/acquire", body, ErrConflict)
	if err != nil {
		return nil, err
	}
	l := &Lock{Key: key, Fence: granted.Fence, lease: lease{lost: ErrLockLost, ttl: ttl}}
	l.lease.extend = func(ctx context.Context, ttl time.Duration) error {
		return c.renew(ctx, "/lock/renew", fields{"key": key, "fence": granted.Fence, "ttl": ttl}, ttl)
	}
	if err := l.lease.begin(ctx, sent, time.Duration(granted.TTL)); err != nil {
		return nil, err
	}
	l.stop, err = c.background.start(func(held context.Context) error {
		l.lease.hold(held)
		if err := l.lease.err(); err != nil {
			return err
		}
		l.lease.end() // before anybody else can get the lock
		ctx, cancel := context.WithDeadline(context.Background(), *l.lease.deadline.Load())
		defer cancel()
		err := c.renew(ctx, "/lock/release", fields{"key": key, "fence": granted.Fence}, ttl)
		if err != nil && !errors.Is(err, ErrLockLost) {
			c.report("cannot release a lock, which will expire", err, "key", key)
			return nil
		}
		return err
	})
	if err != nil {
		l.lease.end()
		return nil, err
	}
	return l, nil
}

// Context returns a context for the work that the lock protects. It ends when the lock is released
// or lost; then its [context.Cause] is [ErrLockLost]. A lock that cannot be renewed counts as lost
// before the cluster gives it to anybody else.
func (l *Lock) Context() context.Context { return l.lease.ctx }

// Lost reports whether the lock is no longer held. Unlike the context, it is right even in the
// first moment after a pause of the process.
func (l *Lock) Lost() bool { return l.lease.err() != nil }

// Release gives the lock up. Check its error: the first call returns [ErrLockLost] if the lock was
// lost before, so that others may have held it. A lock that cannot be released expires, and Release
// only logs that.
//
// It takes no context, so that it works in a defer after a cancellation, and lasts for the ttl at
// most.
func (l *Lock) Release() error {
	if err := l.stop(); !l.isReleased.Swap(true) {
		return err
	}
	return nil
}

// runLocks are the locks that one run of a job has taken with its context. No sleep or wait may
// outlast them.
type runLocks struct {
	mu   sync.Mutex
	list []*Lock
}

type runLocksKey struct{}

func (r *runLocks) add(lock *Lock) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(slices.DeleteFunc(r.list, (*Lock).Lost), lock) // a run may take very many
}

func (r *runLocks) held() []*Lock {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.list), (*Lock).Lost)
}

// A LockInfo is a lock as a list shows it.
type LockInfo struct {
	Key     string
	Holders []Holder
	Waiting int
}

// A Holder is one acquisition of a lock.
type Holder struct {
	Owner string
	Fence uint64
	TTL   time.Duration // what it has left
}

// Locks yields the locks whose keys begin with prefix, and that somebody holds or waits for.
func (c *Client) Locks(ctx context.Context, prefix string) iter.Seq2[LockInfo, error] {
	type listed struct {
		LockInfo
		Holders []struct {
			Holder
			TTL seconds
		}
	}
	locks := pages[listed](ctx, c, "/lock/list", url.Values{"prefix": {prefix}}, 0)
	return convert(locks, func(lock listed) (LockInfo, error) {
		info := lock.LockInfo
		for _, one := range lock.Holders {
			info.Holders = append(info.Holders, Holder{one.Owner, one.Fence, time.Duration(one.TTL)})
		}
		return info, nil
	})
}
