package insi

import (
	"context"
	"fmt"
	"sync/atomic"
)

// A handlerContext notes whether a handler may have seen its end, and so may have stopped early.
type handlerContext struct {
	context.Context
	isWatched *atomic.Bool
}

// Done counts even before the end, because nothing shows who receives from the channel.
func (c handlerContext) Done() <-chan struct{} {
	c.isWatched.Store(true)
	return c.Context.Done()
}

func (c handlerContext) Err() error {
	err := c.Context.Err()
	if err != nil {
		c.isWatched.Store(true)
	}
	return err
}

// checkLossUnseen fails if the handler may have seen the loss. The cluster would still take an ack.
// It does not read the clock, because no handler has seen an end that the context does not yet show.
func (j *Job) checkLossUnseen(who string) error {
	if cause := context.Cause(j.lease.ctx); cause != nil && j.isWatched.Load() {
		return fmt.Errorf("%s returned after the loss of its lease: %w", who, cause)
	}
	return nil
}
