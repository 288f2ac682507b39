package insi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const foreignPause = 10 * time.Second // in which a worker of another version may take the job

var errFanOut = errors.New("the job belongs to a FanOut, which 2.0.0 does not run; " +
	"let all fan-outs end with workers of 1.3.0, and replace them by batches")

func covers(patterns []string, topic string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return pattern == topic || isPrefix && strings.HasPrefix(topic, prefix)
	})
}

// screened returns a handler that fails or postpones the jobs for which handle was not written.
func (q *Queue) screened(handle func(context.Context, *Job) error) func(context.Context, *Job) error {
	return func(ctx context.Context, job *Job) error {
		reason, isFinal := q.objection(ctx, job)
		switch {
		case reason == nil:
			return handle(ctx, job)
		case isFinal:
			job.report("failing a job", reason)
			return job.Fail(ctx, reason)
		}
		job.report("postponing a job", reason)
		return job.Postpone(ctx, foreignPause)
	}
}

// objection returns why the handler must not get the job, or nil.
func (q *Queue) objection(ctx context.Context, job *Job) (reason error, isFinal bool) {
	if job.Headers["insi-part"] != "" || job.Headers["insi-parts"] != "" {
		return errFanOut, true
	}
	if q.settings.topics == nil || len(*q.settings.topics) == 0 {
		return nil, false
	}
	event, err := job.Event()
	if err != nil || covers(*q.settings.topics, event.Topic) { // a pushed job has no topic
		return nil, false
	}
	reason = fmt.Errorf("this worker's topics lack %q", event.Topic)
	if stored, err := q.listed(ctx); err == nil && !covers(stored.info().Topics(), event.Topic) {
		return reason, true
	}
	return fmt.Errorf("%w; if no worker needs it, name it in WithoutTopics", reason), false
}
