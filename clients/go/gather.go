package insi

import (
	"runtime"
	"sync"
	"time"
)

// These bound the wait for goroutines that are about to run. The time counts if the processors are
// busy, because each yield then lasts as long as the work of others.
const (
	maxIdleYields = 32
	longestIdling = time.Millisecond
)

// gather yields the processor, and mu, while count grows or more is expected, until it reaches most.
// So a request takes many calls along when the processor is busy, and leaves at once when it is idle.
// It stops after longestHold, because on busy processors each yield may bring another call.
func gather(mu *sync.Mutex, count, most func() int, expectsMore func() bool) {
	var idleSince time.Time
	for last, idle, began := 0, 0, time.Now(); time.Since(began) < longestHold; {
		switch now := count(); {
		case now >= most():
			return
		case now > last:
			last = now
		case idle == maxIdleYields || !expectsMore():
			return
		case idle == 0:
			idle, idleSince = 1, time.Now()
		case time.Since(idleSince) > longestIdling:
			return
		default:
			idle++
		}
		mu.Unlock()
		runtime.Gosched()
		mu.Lock()
	}
}
