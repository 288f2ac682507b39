package insi

import (
	"context"
	"net/url"
	"slices"
	"time"
)

// riskyAttempt is the first attempt that may follow repeated crashes. Recovery from one is parallel.
const riskyAttempt = 3

// suspectWait is how long the worker waits to look for new jobs while a suspect runs.
const suspectWait = time.Second

// A quarantine keeps suspects apart: jobs on their last attempt whose lease has ended before. One of
// them may kill its consumer, which would make dead letters of all. Only the loop of Work uses it.
type quarantine struct {
	running []riskyRun
	isOn    bool // the last pop had a suspect, so the next one waits for the runs
}

type riskyRun struct {
	*Job
	began time.Time
}

// mayKill is false once the job has survived a whole lease.
func (r riskyRun) mayKill() bool { return time.Since(r.began) < r.left }

func (j *Job) isRisky() bool { return j.Attempt >= riskyAttempt }

// suspect returns the one that runs, if any.
func (q *quarantine) suspect() (riskyRun, bool) {
	q.running = slices.DeleteFunc(q.running, riskyRun.isSettled)
	for _, run := range q.running {
		if run.isSuspect {
			return run, true
		}
	}
	return riskyRun{}, false
}

// mayPop returns false, after a pause, if a suspect runs and no new job is ready. A pop that waits
// would get the other suspects, even once the process is blocked and dying.
func (q *quarantine) mayPop(ctx context.Context) bool {
	held, isHeld := q.suspect()
	if !isHeld || !held.mayKill() {
		return true
	}
	var ready struct{ Data []listedItem }
	query := url.Values{"key": {held.queue.name}, "values": {"false"}}
	err := held.queue.client.get(ctx, "/queue/items", query, &ready)
	isNew := func(it listedItem) bool { return it.Attempts+1 < riskyAttempt }
	if err == nil && slices.ContainsFunc(ready.Data, isNew) {
		return true
	}
	held.await(ctx, suspectWait)
	return false
}

// screen returns the jobs of a pop that may start, once it has given back the others.
func (q *quarantine) screen(ctx context.Context, jobs []*Job) []*Job {
	if !slices.ContainsFunc(jobs, (*Job).isRisky) {
		return jobs
	}
	held, isHeld := q.suspect()
	if isHeld && held.mayKill() { // a delay lets the jobs behind them pass
		return giveBackIf(jobs, (*Job).isRisky, time.Since(held.began)/2)
	}
	markSuspects(ctx, jobs)
	isSuspect := func(job *Job) bool { return job.isSuspect }
	first := slices.IndexFunc(jobs, isSuspect)
	if first < 0 {
		return jobs
	}
	chosen := jobs[first]
	if isHeld {
		return giveBackIf(jobs, isSuspect, chosen.lease.ttl)
	}
	if slices.ContainsFunc(q.running, riskyRun.mayKill) {
		chosen = nil
	}
	q.isOn = true
	return giveBackIf(jobs, func(job *Job) bool { return job.isRisky() && job != chosen }, 0)
}

// giveBackIf returns the jobs that it has kept.
func giveBackIf(jobs []*Job, mustReturn func(*Job) bool, delay time.Duration) []*Job {
	concurrently(jobs, func(job *Job) {
		if mustReturn(job) {
			job.giveBack(delay)
		}
	})
	return slices.DeleteFunc(jobs, mustReturn)
}

// await notes the jobs that have started, and returns when the worker may pop again.
func (q *quarantine) await(ctx context.Context, started []*Job) {
	for _, job := range started {
		if job.isRisky() {
			q.running = append(q.running, riskyRun{job, time.Now()})
		}
	}
	if !q.isOn {
		return
	}
	q.isOn = false
	for _, run := range q.running {
		wait := run.left
		if run.isSuspect {
			wait = suspectWait
		}
		run.await(ctx, wait-time.Since(run.began))
	}
}

func (r riskyRun) await(ctx context.Context, longest time.Duration) {
	select {
	case <-r.settled:
	case <-time.After(longest):
	case <-ctx.Done():
	}
}

func (r riskyRun) isSettled() bool {
	select {
	case <-r.settled:
		return true
	default:
		return false
	}
}

// markSuspects counts a job as a suspect, too, if it cannot find out.
func markSuspects(ctx context.Context, jobs []*Job) {
	ctx, cancel := context.WithTimeout(ctx, jobs[0].left/3) // nothing renews their leases yet
	defer cancel()
	stored, err := jobs[0].queue.storedSettings(ctx)
	concurrently(jobs, func(job *Job) {
		isLast := err != nil || stored.maxAttempts > 0 && job.Attempt >= stored.maxAttempts
		if job.isRisky() && isLast && job.ID != "" { // below level 3, giving back costs the attempt
			item, err := job.queue.item(ctx, job.ID, false)
			job.isSuspect = err != nil || item.Error == "lease ended"
		}
	})
}
