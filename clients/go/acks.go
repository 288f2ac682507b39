package insi

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"sync"
)

// An acker sends the plain acks that a worker has at one time as one call, and so as one log entry.
type acker struct {
	queue   *Queue
	running func() int // how many jobs the worker has

	mu   sync.Mutex
	open *sharedAck // further acks may still join it
}

type sharedAck struct {
	ids  []string
	done chan struct{} // closed when the fields below it are set

	lost []string
	err  error
}

// ack has the results of a call of its own. ctx must not end, because it may carry other acks.
func (a *acker) ack(ctx context.Context, id string) error {
	a.mu.Lock()
	isFirst := a.open == nil || len(a.open.ids) == maxJobsPerCall
	if isFirst {
		a.open = &sharedAck{done: make(chan struct{})}
	}
	shared := a.open
	shared.ids = append(shared.ids, id)
	if isFirst {
		a.gather(shared)
	}
	a.mu.Unlock()
	if isFirst {
		a.send(ctx, shared)
	}
	<-shared.done
	if shared.err != nil && len(shared.ids) > 1 && !isOutage(shared.err) {
		return a.sendAlone(ctx, id) // a proxy may refuse the shared call for its size, or for one id
	}
	if slices.Contains(shared.lost, id) {
		return &Error{Code: ErrLeaseLost, Message: fmt.Sprintf("the queue has no lease with the id %q", id),
			Call: -1, Path: "/queue/ack", Status: http.StatusConflict}
	}
	return shared.err
}

// gather yields the processor, and a.mu, for as long as that brings further acks.
func (a *acker) gather(shared *sharedAck) {
	for count := 0; count < len(shared.ids) && len(shared.ids) < a.running(); {
		count = len(shared.ids)
		a.mu.Unlock()
		runtime.Gosched()
		a.mu.Lock()
	}
	if a.open == shared {
		a.open = nil
	}
}

func (a *acker) send(ctx context.Context, shared *sharedAck) {
	defer close(shared.done)
	if len(shared.ids) == 1 {
		shared.err = a.sendAlone(ctx, shared.ids[0])
		return
	}
	var result struct{ Lost []string }
	shared.err = a.queue.client.post(ctx, "/queue/ack", fields{"key": a.queue.name, "ids": shared.ids}, &result)
	shared.lost = result.Lost
}

func (a *acker) sendAlone(ctx context.Context, id string) error {
	return a.queue.client.post(ctx, "/queue/ack", fields{"key": a.queue.name, "id": id}, nil)
}
