package insi

import (
	"crypto/rand"
	"strconv"
	"strings"
	"sync"
)

// A slot carries one write at a time. The cluster remembers only its last one, and refuses copies
// of earlier ones.
type slot struct {
	name    string
	number  uint64
	stuckAt string // the path of its last write, if that can be merged, and a copy may still arrive
}

func newSlot() *slot { return &slot{name: rand.Text(), number: 1} }

func (s *slot) String() string { return s.name + ":" + strconv.FormatUint(s.number, 10) }

// note takes the outcome of an attempt. The slot may be nil.
func (s *slot) note(path string, delivered bool, err error) {
	if s == nil {
		return
	}
	if err == nil {
		s.stuckAt = ""
		return
	}
	path, _, _ = strings.Cut(path, "?")
	// Only a node's verdict ends the doubt, because a proxy may have sent a copy elsewhere.
	refusal, isRefusal := err.(*Error)
	mayBeStuck := delivered || isRefusal && (refusal.isTemporary() || !refusal.isVerdict())
	if _, canMerge := mergeable[path]; canMerge && mayBeStuck {
		s.stuckAt = path
	}
}

// freeSlots is a stack, so that the cluster soon forgets the slots that only a burst has needed.
type freeSlots struct {
	mu    sync.Mutex
	stack []*slot
	// A stuck copy is stopped by the next write of its path and its slot. So those writes take these
	// slots first, and are not merged meanwhile.
	stuck map[string][]*slot
}

// take returns a slot with a number that no write has had.
func (f *freeSlots) take(path string) *slot {
	f.mu.Lock()
	defer f.mu.Unlock()
	path, _, _ = strings.Cut(path, "?")
	if stuck := f.stuck[path]; len(stuck) > 0 {
		f.stack, f.stuck[path] = append(f.stack, stuck[len(stuck)-1]), stuck[:len(stuck)-1]
	}
	if len(f.stack) == 0 {
		return newSlot()
	}
	s := f.stack[len(f.stack)-1]
	f.stack = f.stack[:len(f.stack)-1]
	s.number++
	return s
}

func (f *freeSlots) hasStuck(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.stuck[path]) > 0
}

func (f *freeSlots) drop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stack, f.stuck = nil, nil
}

// put returns a slot, which may be nil, after the last attempt of its write.
func (f *freeSlots) put(s *slot) {
	if s == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if s.stuckAt == "" {
		f.stack = append(f.stack, s)
		return
	}
	if f.stuck == nil {
		f.stuck = map[string][]*slot{}
	}
	f.stuck[s.stuckAt] = append(f.stuck[s.stuckAt], s)
}
