package insi

import (
	"container/list"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	maxRateKeys    = 1000
	maxWindowsAKey = 8
)

// rateWindows has the windows of a client's last keys. Two rate limits on one key would share a
// count, so neither would hold.
type rateWindows struct {
	mu    sync.Mutex
	byKey map[rateKey]*list.Element
	uses  list.List // of *keyWindows, the oldest first
}

type rateKey struct{ call, key string }

type rateWindow struct {
	limit int64
	per   time.Duration
}

type keyWindows struct {
	key     rateKey
	last    rateWindow
	earlier []rateWindow
}

// check refuses a return to an earlier window. A change of only limit or per is no other one. The
// refused window counts as the present one, so a plan that changes back fails only once.
func (r *rateWindows) check(key rateKey, window rateWindow) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	use, ok := r.byKey[key]
	if !ok {
		r.add(&keyWindows{key: key, last: window})
		return nil
	}
	r.uses.MoveToBack(use)
	known := use.Value.(*keyWindows)
	last := known.last
	known.last = window
	if window.limit == last.limit || window.per == last.per {
		return nil
	}
	known.earlier = append(known.earlier[max(len(known.earlier)+1-maxWindowsAKey, 0):], last)
	if slices.Contains(known.earlier, window) {
		return fmt.Errorf("%w: two rate limits share the key %q; give each its own key", ErrBadRequest, key.key)
	}
	return nil
}

func (r *rateWindows) add(windows *keyWindows) {
	if r.byKey == nil {
		r.byKey = map[rateKey]*list.Element{}
	}
	r.byKey[windows.key] = r.uses.PushBack(windows)
	if len(r.byKey) > maxRateKeys {
		delete(r.byKey, r.uses.Remove(r.uses.Front()).(*keyWindows).key)
	}
}
