package insi

import (
	"context"
	"slices"
	"time"
)

// shortestSharedLease outlasts a response that other writes hold up, which ends after about 6 s.
const shortestSharedLease = 15 * time.Second

// A feeder brings a worker its jobs. With a backlog, it pops them in the requests of the acks.
type feeder struct {
	ctx        context.Context // ends when the worker stops
	queue      *Queue
	consumer   string
	dispatcher *dispatcher
	work       func(*Job)
}

// overlap calls ack, and lets the worker pop the job's successor in that request, or else meanwhile.
func (f *feeder) overlap(job *Job, ack func() error) error {
	d := f.dispatcher
	if d.hasBacklog.Load() && f.queue.client.merging && f.queue.knownLease() >= shortestSharedLease {
		job.feeder.Store(f)
	} else {
		d.update(func() { d.acking[job] = true })
	}
	err := ack()
	if err != nil {
		d.update(func() { delete(d.acking, job); d.ackFailed.Store(true) })
	}
	return err
}

// vacancies are the places of a worker that an ack frees.
type vacancies struct {
	feeder *feeder // nil if the ack takes no pop along
	jobs   []*Job
}

// add lets only the first request of an ack take a pop along.
func (v *vacancies) add(job *Job) {
	if f := job.feeder.Swap(nil); f != nil {
		v.feeder, v.jobs = f, append(v.jobs, job)
	}
}

// addPops ends a batch with one pop for the vacancies of each worker.
func (b *batch) addPops() {
	var all []vacancies
	for _, one := range b.calls {
		if own := one.vacancies; own.feeder != nil {
			if at := slices.IndexFunc(all, func(v vacancies) bool { return v.feeder == own.feeder }); at >= 0 {
				all[at].jobs = append(all[at].jobs, own.jobs...)
			} else if len(all) < maxPipelinePops {
				all = append(all, own)
			}
		}
	}
	for _, v := range all {
		v.feeder.popIn(b, v.jobs[:min(len(v.jobs), maxJobsPerCall)])
	}
}

// popIn adds a pop without a wait to a batch. Nothing cancels it, because only its response shows
// what it has taken. After an error, the worker's next pop reports what lasts.
func (f *feeder) popIn(b *batch, acked []*Job) {
	q, d, ttl := f.queue, f.dispatcher, f.queue.knownLease()
	r, err := q.popFields(ttl, len(acked), f.consumer).request("/queue/pop")
	if err != nil || ttl < shortestSharedLease || f.ctx.Err() != nil {
		return
	}
	claim := d.claim(acked)
	if claim == nil {
		return
	}
	c, ctx := q.client, context.WithoutCancel(f.ctx)
	r.skipsBatch = true // in its retries, because the pipeline of others may have no room for a pop
	r.firstAttempt = newCall(r, nil, new(turn), time.Now().Add(min(c.patienceFor(ctx, r), c.timeout)))
	b.add(r.firstAttempt)
	go func() {
		defer d.release(claim)
		result := popped{Items: make([]leased, 0, len(acked))}
		var jobs []*Job
		if sent, err := c.do(ctx, r, &result); err == nil {
			jobs, _ = q.jobsOf(&result, sent, ttl, true)
		}
		d.start(f.ctx, jobs, len(acked), claim, f.work)
	}()
}
