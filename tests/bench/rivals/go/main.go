// Peers puts the same load on INSI, etcd, NATS or Redis, each through its own Go library.
//
//	peers insi|insi-fixed|etcd|nats|redis get|stale|set|large|jobs|cache|add SECONDS CALLERS ENDPOINT...
//
// It prints the rate, its own microseconds of processor time for each call, and the number of all calls.
// Each caller waits for the result of a call before the next. For jobs it pushes one, and waits
// until a worker's ack is confirmed. The mode large sets values of 100 KB. Only INSI has the modes
// cache and add, which set cache entries and add to counters. The mode stale allows stale reads.
// With insi-fixed, the client does not follow the leader. Programs with the same file in
// BENCH_LOCK connect at the same time, and then measure in turn.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	keyCount  = 1000
	valueSize = 64
	largeSize = 100_000
	warmUp    = 300 * time.Millisecond
)

var ctx = context.Background()

type system struct {
	get func(key string) ([]byte, error)
	set func(key string, value []byte) error
	// staleGet is nil for a system whose reads are never stale.
	staleGet func(key string) ([]byte, error)
	// These two are nil except for INSI.
	cacheSet func(key string, value []byte) error
	add      func(key string) error
	// work starts a worker, which calls done after each ack. It is nil for a system without jobs.
	work func(concurrency int, done func(value []byte)) (push func(value []byte) error)
}

func main() {
	connect := map[string]func([]string) system{
		"insi":       func(endpoints []string) system { return connectINSI(endpoints, true) },
		"insi-fixed": func(endpoints []string) system { return connectINSI(endpoints, false) },
		"etcd":       connectEtcd,
		"nats":       connectNATS,
		"redis":      connectRedis,
	}
	if len(os.Args) < 6 || connect[os.Args[1]] == nil {
		log.Fatal("usage: peers insi|insi-fixed|etcd|nats|redis get|stale|set|large|jobs|cache|add SECONDS CALLERS ENDPOINT...")
	}
	length, callers := must(time.ParseDuration(os.Args[3]+"s")), must(strconv.Atoi(os.Args[4]))
	connected := connect[os.Args[1]](os.Args[5:])
	if path := os.Getenv("BENCH_LOCK"); path != "" {
		check(syscall.Flock(must(syscall.Open(path, syscall.O_CREAT, 0o600)), syscall.LOCK_EX))
	}
	call := connected.prepare(os.Args[2], callers)
	unmeasured := repeat(warmUp, callers, call)
	began, used := time.Now(), processorTime()
	count := float64(repeat(length, callers, call))
	fmt.Printf("{\"rate\":%f,\"cpu\":%f,\"calls\":%.0f}\n", count/time.Since(began).Seconds(),
		1e6*(processorTime()-used).Seconds()/count, float64(unmeasured)+count)
}

// prepare returns what a caller does for the call of a number.
func (s system) prepare(mode string, callers int) func(caller int, number int64) {
	keys, value := make([]string, keyCount), []byte(strings.Repeat("x", valueSize))
	for i := range keys {
		keys[i] = fmt.Sprint("key", i)
	}
	switch {
	case mode == "large":
		value = make([]byte, largeSize)
		must(rand.Read(value)) // NATS would compress a repeated letter to almost nothing
		fallthrough
	case mode == "set":
		return func(_ int, number int64) { check(s.set(keys[number%keyCount], value)) }
	case mode == "cache" && s.cacheSet != nil:
		return func(_ int, number int64) { check(s.cacheSet(keys[number%keyCount], value)) }
	case mode == "add" && s.add != nil:
		return func(_ int, number int64) { check(s.add(keys[number%keyCount])) }
	case mode == "stale" && s.staleGet != nil:
		s.get = s.staleGet
		fallthrough
	case mode == "get":
		together(50, func(first int) {
			for i := first; i < keyCount; i += 50 {
				if found, _ := s.get(keys[i]); len(found) == 0 {
					check(s.set(keys[i], value))
				}
			}
		})
		return func(_ int, number int64) {
			if found := must(s.get(keys[number%keyCount])); len(found) != valueSize {
				log.Fatalf("read %q", found)
			}
		}
	case mode == "jobs" && s.work != nil:
		acked := make([]chan struct{}, callers)
		for i := range acked {
			acked[i] = make(chan struct{})
		}
		push := s.work(callers, func(job []byte) { acked[must(strconv.Atoi(string(job)))] <- struct{}{} })
		return func(caller int, _ int64) {
			check(push(fmt.Appendf(nil, "%0*d", valueSize, caller)))
			<-acked[caller]
		}
	}
	log.Fatalf("this system has no mode %q", mode)
	return nil
}

func repeat(length time.Duration, callers int, call func(caller int, number int64)) int64 {
	var count atomic.Int64
	end := time.Now().Add(length)
	together(callers, func(caller int) {
		for time.Now().Before(end) {
			call(caller, count.Add(1))
		}
	})
	return count.Load()
}

func together(count int, run func(int)) {
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { run(i) })
	}
	all.Wait()
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func must[T any](value T, err error) T { check(err); return value }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
