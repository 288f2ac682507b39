package insi

import (
	"errors"
	"strconv"
	"strings"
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

type keptKey struct{ attemptID, name string }

// keep keeps a step during its commit, and for a while longer if that finds the lease lost.
func (k *keptSteps) keep(name string, step *finishedStep, commit func() error) error {
	if !step.job.isOfWorker {
		return commit()
	}
	key := keptKey{step.job.attemptID, name}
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

// take returns the step that was finished after the job's last pop before this one, or nil. After any
// other pop, a worker may have done a part of the step's work.
func (k *keptSteps) take(job *Job, name string) *finishedStep {
	found, ok := k.steps.LoadAndDelete(keptKey{precedingID(job.attemptID), name})
	if !ok {
		return nil
	}
	step := found.(*finishedStep)
	if step.job.isOverdue.Load() {
		return nil
	}
	return &finishedStep{step.value, step.calls, job}
}

// precedingID returns the id that the job's last pop before this one has got. An id ends with a count
// of them. The numbers of attempts would not do, because retrials, postponements and steps repeat them.
func precedingID(attemptID string) string {
	at := strings.LastIndexByte(attemptID, '-') + 1
	count, err := strconv.ParseInt(attemptID[at:], 10, 64)
	if err != nil {
		return ""
	}
	return attemptID[:at] + strconv.FormatInt(count-1, 10)
}
