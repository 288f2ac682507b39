package insi

// This file has what an ack says besides its job: how the job ends, and which signals it has read.

import (
	"errors"
	"slices"
)

const unreadAdvice = "the job would lose an unread signal; loop with Job.Restart, or send signals with Start"

// Restart lets the ack begin this job again with value, or with its present value if that is nil.
// Return from the handler after it.
//
// [Job.Tx] commits, but no result is stored. The job loses its steps, and the signals that it has
// read. It keeps its id, its keys, and its unread signals.
func (j *Job) Restart(value []byte) {
	if j.isSealed.Load() {
		j.report("a job does not restart", errSealed)
		return
	}
	if j.steps.checkOutsideSteps("Restart came", "return the value from the step") {
		if value == nil {
			value = j.Value
		}
		j.steps.mu.Lock()
		defer j.steps.mu.Unlock()
		j.steps.restartValue = append([]byte{}, value...) // never nil
	}
}

// removeAtAck follows a handler that has returned ErrCancelled. Unlike a removal, an ack respects
// the lease, and later messages.
func (j *Job) removeAtAck() {
	j.Tx.Discard()
	j.steps.mu.Lock()
	defer j.steps.mu.Unlock()
	j.steps.removes, j.steps.restartValue = true, nil
}

// completes reports whether the ack gives the job a result.
func (s *steps) completes() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.restartValue == nil && !s.removes
}

// ackOptions returns the further fields of an ack that commits with these calls. It is nil for a job
// without steps. An ack without options can share a request.
func (j *Job) ackOptions(calls []txCall) fields {
	s := &j.steps
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.journal == nil && s.restartValue == nil {
		return nil
	}
	options := fields{}.with("remove", s.removes)
	if s.restartValue != nil {
		options["restart"], options["taken"] = s.restartValue, []int{}
	}
	if s.journal != nil {
		isSuccessor := func(call txCall) bool { return call.path == "/queue/push" && call.key == j.queue.name }
		s.journal.addToAck(options, s.restartValue != nil, slices.ContainsFunc(calls, isSuccessor))
	}
	return options
}

// isUnread reports whether an ack was refused for an unread signal, as each later one would be.
func isUnread(err error) bool {
	refusal, ok := errors.AsType[*Error](err)
	return ok && refusal.Reason == "unread"
}
