package insi

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	stallGrace    = time.Second // for a handler that heeds its context, before the worker counts as stalled
	stallReminder = time.Minute
)

var (
	errStillRuns = errors.New("an earlier attempt still runs after its timeout")
	errStalled   = errors.New("all handlers are overdue: they still run after their timeout")
)

// overdueJobs are the jobs of a worker whose handlers continue after their timeout.
type overdueJobs struct {
	concurrency int

	mu       sync.Mutex
	jobs     map[*Job]bool
	endStall context.CancelFunc
}

func newOverdueJobs(concurrency int) *overdueJobs {
	return &overdueJobs{concurrency: concurrency, jobs: map[*Job]bool{}}
}

// add keeps a job until its handler ends or its worker stops, and then closes the returned channel.
func (o *overdueJobs) add(worker context.Context, job *Job, ended <-chan error) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.jobs[job] = true; len(o.jobs) == o.concurrency {
		var stall context.Context
		stall, o.endStall = context.WithCancel(worker)
		go job.queue.reportStall(stall)
	}
	removed := make(chan struct{})
	go func() {
		select {
		case <-ended:
		case <-worker.Done():
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		if len(o.jobs) == o.concurrency {
			o.endStall()
		}
		delete(o.jobs, job)
		close(removed)
	}()
	return removed
}

// holdsHalf reports whether the overdue attempts of this job have half of the handlers, or more.
func (o *overdueJobs) holdsHalf(id string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	count := 0
	for job := range o.jobs {
		if job.ID == id && id != "" {
			count++
		}
	}
	return 2*count >= o.concurrency
}

func (q *Queue) reportStall(stall context.Context) {
	for pause := stallGrace; q.client.sleep(stall, pause); pause = stallReminder {
		q.client.report("cannot take jobs", errStalled, "queue", q.name)
	}
}
