package insi

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestWhichUsesOfItsContextShowAHandlerTheLoss(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]struct {
		call          func(context.Context)
		before, after bool // whether it counts before the loss, and after it
	}{
		"Err":   {func(ctx context.Context) { _ = ctx.Err() }, false, true},
		"Cause": {func(ctx context.Context) { _ = context.Cause(ctx) }, false, true},
		"Done":  {func(ctx context.Context) { ctx.Done() }, true, true},
		"Value": {func(ctx context.Context) { ctx.Value(t) }, false, false},
		"WithTimeout": {func(ctx context.Context) {
			_, cancel := context.WithTimeout(ctx, time.Hour)
			cancel()
		}, true, true},
		"WithoutCancel": {func(ctx context.Context) { _ = context.Cause(context.WithoutCancel(ctx)) }, false, false},
	} {
		for _, timeout := range []time.Duration{0, time.Hour} {
			for when, counts := range map[string]bool{"before": use.before, "after": use.after, "without": false} {
				job := &Job{queue: &Queue{}}
				job.queue.timeout = timeout
				job.lease.ctx, job.lease.cancel = context.WithCancelCause(t.Context())
				job.ctx = job.lease.ctx
				_, err := job.run(func(ctx context.Context, _ *Job) error {
					if when == "after" {
						job.lease.cancel(ErrLeaseLost)
					}
					if use.call(ctx); when == "before" {
						job.lease.cancel(ErrLeaseLost)
					}
					return nil
				})
				if err = errors.Join(err, job.checkLossUnseen("the handler")); (err != nil) != counts {
					t.Errorf("%s %s a loss, with the timeout %v: %v", name, when, timeout, err)
				}
			}
		}
	}
}
