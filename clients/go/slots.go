package insi

import (
	"crypto/rand"
	"strconv"
	"sync"
)

// A slot carries one write at a time. The cluster remembers only its last one, and refuses copies
// of earlier ones.
type slot struct {
	name   string
	number uint64
}

func newSlot() *slot { return &slot{rand.Text(), 1} }

func (s *slot) String() string { return s.name + ":" + strconv.FormatUint(s.number, 10) }

// freeSlots is a stack, so that the cluster soon forgets the slots that only a burst has needed.
type freeSlots struct {
	mu    sync.Mutex
	stack []*slot
}

// take returns a slot with a number that no write has had.
func (f *freeSlots) take() *slot {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.stack) == 0 {
		return newSlot()
	}
	s := f.stack[len(f.stack)-1]
	f.stack = f.stack[:len(f.stack)-1]
	s.number++
	return s
}

func (f *freeSlots) drop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stack = nil
}

// put returns a slot, which may be nil, after the last attempt of its write.
func (f *freeSlots) put(s *slot) {
	if s != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.stack = append(f.stack, s)
	}
}
