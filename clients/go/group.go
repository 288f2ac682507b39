package insi

import (
	"context"
	"sync"
)

// A group is a set of activities that Close ends and waits for.
type group struct {
	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex // orders enter and stop
	active sync.WaitGroup
}

func newGroup() *group {
	g := &group{}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// enter adds an activity, which must call leave once. Its context also ends with the group.
func (g *group) enter(ctx context.Context) (_ context.Context, leave func(), _ error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return nil, nil, ErrClosed
	}
	g.active.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	forget := context.AfterFunc(g.ctx, cancel)
	return ctx, func() { forget(); cancel(); g.active.Done() }, nil
}

// start runs an activity in a goroutine. The function that it returns ends the activity, waits
// for it, and returns its error, as often as it is called.
func (g *group) start(run func(context.Context) error) (stop func() error, _ error) {
	ctx, cancel := context.WithCancel(context.Background())
	ctx, leave, err := g.enter(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	result := make(chan error, 1)
	go func() {
		defer leave()
		result <- run(ctx)
	}()
	return sync.OnceValue(func() error { cancel(); return <-result }), nil
}

func (g *group) stop() {
	g.mu.Lock()
	g.cancel()
	g.mu.Unlock()
	g.active.Wait()
}
