package insi

import (
	"errors"
	"sync"
	"time"
)

// keepTime is how long a worker waits for the next attempt of a job whose step it keeps.
const keepTime = 10 * time.Second

// A finishedStep has done its work.
type finishedStep struct {
	value string // the result, as JSON
	calls []txCall
	job   *Job
}

// keptSteps are the finished steps whose commits have not yet succeeded. If a lease ends meanwhile,
// the worker's own waiting pop often gets the job, and that run need not repeat the work.
type keptSteps struct {
	steps sync.Map // from keptKey to *finishedStep
}

type keptKey struct{ job, name string }

// keep keeps a step during its commit, and for a while longer if that finds the lease lost.
func (k *keptSteps) keep(name string, step *finishedStep, commit func() error) error {
	if !step.job.isOfWorker {
		return commit()
	}
	key := keptKey{step.job.ID, name}
	forget := func() { k.steps.CompareAndDelete(key, step) }
	k.steps.Store(key, step)
	err := commit()
	if refusedCall(err) == 0 && errors.Is(err, ErrLeaseLost) {
		time.AfterFunc(keepTime, forget)
	} else {
		forget()
	}
	return err
}

// take returns the step that the job's previous attempt has finished, or nil. It is nil too if
// another worker may have had the job since.
func (k *keptSteps) take(job *Job, name string) *finishedStep {
	found, ok := k.steps.LoadAndDelete(keptKey{job.ID, name})
	if !ok {
		return nil
	}
	step := found.(*finishedStep)
	if step.job.isOverdue.Load() || !job.steps.follows(&step.job.steps) {
		return nil
	}
	return &finishedStep{step.value, step.calls, job}
}

// follows reports whether this run is the very next attempt, and finds the journal as it was left.
func (s *steps) follows(earlier *steps) bool {
	earlier.mu.Lock()
	defer earlier.mu.Unlock()
	// A retrial repeats the attempt's number. After a new step, the numbers may begin again.
	isNext := s.attempt == earlier.attempt || s.attempt == earlier.attempt+1 || s.attempt == 2 && earlier.hasRenewed
	return isNext && s.journal.popped == len(earlier.journal.steps)
}
