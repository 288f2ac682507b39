package insi

// This file has a model of a cluster behind proxies, and of the callers and goroutines that use doubt.go
// and slots.go. It runs in virtual time, and only the seed decides what happens. A proxy may forward a
// request or not, forward it late, repeat it at another node, and replace any response, in any order.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const modelTimeout = 10 * time.Second

var errModelDown = errors.New("no connection")

// A modelWrite is one call of a caller, from its beginning to its result.
type modelWrite struct {
	id, caller int
	subject    subject

	gates   []<-chan struct{} // while it waits for ahead
	ahead   []*merged
	call    *mergedCall // while it is in flight.p
	flight  *modelFlight
	slot    *slot // while it is sent alone
	request *modelRequest

	applied     int
	hasReturned bool
	laterFrom   int         // the id of the first write that has begun after that
	isRefused   bool        // its caller was told that nothing was written
	isMisled    bool        // it has seen only refusals, which would mislead a single call, too
	isOrdered   bool        // it must not be applied after a later write of its key
	successor   *modelWrite // without merging, this write takes its slot
}

// A modelRequest is one copy of an attempt. It may reach a node long after its sender has left.
type modelRequest struct {
	slot     slot
	writes   []*modelWrite
	isWanted []bool
	isStale  []bool // the call had returned before this attempt began
	isMerged bool
	isBare   bool
	expiry   time.Time
	results  []callResult
	refusal  *Error
}

// A modelFlight plays the goroutine of a pipeline.
type modelFlight struct {
	p        *merged
	slot     *slot
	writes   []*modelWrite
	request  *modelRequest // in flight
	endpoint int
	due      time.Time
	isSlow   bool // so that later pipelines overtake it
	isCut    bool // the attempt in flight
	wasCut   bool // any attempt

	// The judge uses only what the client has seen.
	responses []string
	isFree    bool         // the invariant lets the calls take new keys
	isUnknown bool         // a single call would be
	isLost    bool         // the first attempt has had an unknown outcome
	refusing  map[int]bool // the endpoints that have given a lasting refusal
	refusals  int
	judged    map[*modelWrite]bool
}

// A modelRecord is what the cluster remembers of a slot.
type modelRecord struct {
	number uint64
	isBare bool
	made   []*modelWrite
}

type model struct {
	random  *rand.Rand
	plant   string // a deliberate fault
	now     time.Time
	pace    int     // a step takes less than 2^pace ms
	weather []error // for each endpoint, how it fails for a while; nil if it does not

	client  *Client
	callers [8]*modelWrite
	writes  []*modelWrite
	flights []*modelFlight
	network []*modelRequest
	records map[string]modelRecord

	seen  map[string]int
	wrong []string
}

func newModel(seed uint64, plant string, seen map[string]int) *model {
	endpoints := 1 + seed%4
	c := &Client{endpoints: make([]string, endpoints), timeout: modelTimeout, connections: newGroup()}
	c.merger.doubts = doubts{}
	return &model{random: rand.New(rand.NewPCG(seed, 0)), plant: plant, now: time.Unix(1e9, 0), client: c,
		pace: 9 + int(seed%7), weather: make([]error, endpoints), records: map[string]modelRecord{}, seen: seen}
}

func (m *model) chance(percent int) bool { return m.random.IntN(100) < percent }

func oneOf[T any](m *model, choices ...T) T { return choices[m.random.IntN(len(choices))] }

func (m *model) expect(holds bool, finding string) {
	if !holds {
		m.wrong = append(m.wrong, finding)
	}
}

func (m *model) expectOf(w *modelWrite, holds bool, finding string) {
	if holds {
		return
	}
	if w.flight != nil {
		finding += "; its pipeline got " + strings.Join(w.flight.responses, ", ")
	}
	m.expect(false, fmt.Sprint("write ", w.id, " ", finding))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// ---- the cluster ----

func modelRefusal(status int, code Code) *Error { return &Error{Status: status, Code: code} }

func modelResult(status int, code Code) callResult {
	return callResult{Status: status, Body: fmt.Appendf(nil, `{"error_type":%q}`, string(code))}
}

// serve follows the reference: the first attempt that is applied decides which calls are made.
func (m *model) serve(r *modelRequest, hasFaults bool) {
	m.lose(r)
	results, admitted := make([]callResult, len(r.writes)), 0
	for i := range results {
		switch isFaulty := hasFaults && r.isMerged; {
		case !r.isWanted[i] || isFaulty && m.chance(4):
			results[i] = modelResult(409, errNotMerged)
		case isFaulty && m.chance(8):
			results[i] = modelResult(429, ErrRateLimited)
		case isFaulty && m.chance(4):
			results[i] = modelResult(403, ErrForbidden)
		default:
			results[i].Status = 200
			admitted++
		}
	}
	record := m.records[r.slot.name]
	if admitted == 0 && slices.Contains(r.isWanted, true) {
		r.refusal = oneOf(m, modelRefusal(429, ErrRateLimited), modelRefusal(400, ErrBadRequest))
		return
	}
	if r.slot.number < record.number || r.slot.number == record.number && r.isBare != record.isBare {
		r.refusal = modelRefusal(422, ErrKeyReused)
		return
	}
	isFirst := r.slot.number > record.number
	if isFirst {
		record = modelRecord{number: r.slot.number, isBare: r.isBare}
	}
	for i, w := range r.writes {
		switch isAdmitted, wasMade := results[i].Status == 200, slices.Contains(record.made, w); {
		case isFirst && isAdmitted:
			m.expectOf(w, !r.isStale[i], "was sent again after it had returned")
			record.made = append(record.made, w)
			m.apply(w)
		case wasMade && !isAdmitted:
			results[i] = modelResult(503, ErrOutcomeUnknown)
		case !wasMade && isAdmitted:
			results[i] = modelResult(409, errNotMerged)
		case !wasMade && r.isWanted[i]:
			m.seen["a replay refuses a call"]++
		}
	}
	m.records[r.slot.name], r.results = record, results
}

func (m *model) apply(w *modelWrite) {
	w.applied++
	m.expectOf(w, w.applied == 1, "was applied twice")
	m.expectOf(w, !w.isRefused || w.isMisled, "was applied despite its error")
	if w.hasReturned {
		m.seen["a write is applied after it was given up"]++
	}
	for _, later := range m.writes[w.id+1:] {
		isProtected := w.isOrdered && w.hasReturned && later.id >= w.laterFrom || later == w.successor
		overtook := later.subject == w.subject && later.applied > 0
		m.expectOf(w, !isProtected || !overtook, "was applied after a later write of its key")
	}
}

// ---- proxies ----

// drawRefusal returns what one node says if it lags, lacks space, or has another release or cluster.
func (m *model) drawRefusal() error {
	return oneOf(m, modelRefusal(503, ErrNoLeader), modelRefusal(503, ErrUpgradePending), modelRefusal(429, ErrRateLimited),
		modelRefusal(400, ErrBadRequest), modelRefusal(401, ErrAuthenticationFailed), modelRefusal(403, ErrForbidden),
		modelRefusal(500, ErrInternal), modelRefusal(507, ErrStorageFull), modelRefusal(503, ErrOutcomeUnknown))
}

func (m *model) drawPage() error {
	return modelRefusal(oneOf(m, 200, 302, 400, 401, 403, 404, 405, 408, 413, 429, 500, 502, 503, 504), ErrBadResponse)
}

func (m *model) drawFailure() error {
	return oneOf(m, m.drawPage(), m.drawPage(), m.drawRefusal(), errModelDown, errSilent, errors.New("a broken connection"))
}

func (m *model) lose(r *modelRequest) {
	m.network = slices.DeleteFunc(m.network, func(other *modelRequest) bool { return other == r })
}

// repeat sends a copy whose response the client never sees. It arrives at once, later, or never.
func (m *model) repeat(r *modelRequest) {
	m.seen["a proxy repeats a request"]++
	again := *r
	if m.network = append(m.network, &again); m.chance(50) {
		m.serve(&again, true)
	}
}

// disturb draws what becomes of the attempt in flight. It returns nil if the response of a node passes.
func (m *model) disturb(f *modelFlight) error {
	r, failure := f.request, m.weather[f.endpoint]
	hasArrived := !slices.Contains(m.network, r)
	if failure == nil && m.chance(35) {
		failure = m.drawFailure()
	}
	if f.isCut || failure == errModelDown && hasArrived {
		failure = errSilent
	}
	if failure == errModelDown {
		m.lose(r)
		return failure
	}
	// A clone that took the slot between two copies of a first attempt would repeat a single call, too.
	if m.chance(3) && (!hasArrived || len(f.responses) > 0) {
		m.records[r.slot.name] = modelRecord{number: r.slot.number + 1e6}
	}
	for m.chance(25) {
		m.repeat(r)
	}
	if failure != nil && !hasArrived {
		switch oneOf(m, "now", "late", "never") {
		case "now":
			m.serve(r, true)
		case "never":
			m.lose(r)
		}
	}
	return failure
}

// ---- callers ----

// begin plays Client.do for callers that begin at the same time.
func (m *model) begin(writes []*modelWrite) {
	var together []*modelWrite
	for _, w := range writes {
		w.id, m.callers[w.caller] = len(m.writes), w
		m.writes = append(m.writes, w)
		if w.ahead = m.client.merger.doubts.blocking([]subject{w.subject}); len(w.ahead) > 1 {
			if m.seen["a key is in two pipelines in doubt"]++; m.plant == "a write waits for one pipeline only" {
				w.ahead = w.ahead[len(w.ahead)-1:]
			}
		}
		if m.plant == "no write waits" {
			w.ahead = nil
		}
		for _, p := range w.ahead {
			w.gates = append(w.gates, p.addWriter(m.now))
		}
		mayMerge := m.client.mayMerge(context.Background(), &request{path: "/set"}, m.now)
		if len(w.ahead) == 0 && (mayMerge || m.plant == "a stuck slot does not pause merging") {
			together = append(together, w)
		} else if len(w.ahead) == 0 {
			m.sendAlone(w)
		}
	}
	if len(together) == 1 {
		m.sendAlone(together[0])
	} else if len(together) > 1 {
		m.merge(together)
	}
}

func (m *model) beginSome(writes ...*modelWrite) {
	for caller, w := range m.callers {
		if w == nil && m.chance(60) && (len(writes) == 0 || writes[0].caller != caller) {
			writes = append(writes, &modelWrite{caller: caller, subject: subject{name: oneOf(m, "a", "b")}})
		}
	}
	m.begin(writes)
}

func (m *model) merge(writes []*modelWrite) {
	f := &modelFlight{writes: writes, isSlow: m.chance(50), slot: m.client.merger.lanes[0].slots.take("/pipeline"),
		refusing: map[int]bool{}, judged: map[*modelWrite]bool{}}
	f.p = &merged{doubts: m.client.merger.doubts, endpoints: len(m.weather), patience: attemptTimeout,
		firstCut: earliestCut, wake: make(chan struct{}, 1)}
	for _, w := range writes {
		r := &request{path: "/set", body: []byte("{}"), subjects: []subject{w.subject}, deadline: m.now.Add(modelTimeout)}
		w.call = &mergedCall{request: r, began: m.now, patience: time.Second, done: make(chan struct{})}
		w.flight, w.isOrdered = f, true
		f.p.add(w.call)
	}
	m.flights = append(m.flights, f)
}

func (m *model) sendAlone(w *modelWrite) {
	w.gates, w.call, w.isOrdered, w.isMisled, w.slot = nil, nil, false, false, m.client.slots.take("/set")
	w.request = &modelRequest{slot: *w.slot, writes: []*modelWrite{w}, isWanted: []bool{true}, isStale: []bool{false},
		expiry: m.now.Add(time.Hour)}
	m.network = append(m.network, w.request)
}

func (m *model) finish(w *modelWrite, err error) {
	w.hasReturned, w.laterFrom, m.callers[w.caller] = true, len(m.writes), nil
	w.isRefused = err != nil && !errors.Is(err, ErrOutcomeUnknown)
	if w.slot.note("/set", !w.isRefused, err); w.slot != nil && w.isRefused && m.plant == "a refusal frees a slot" {
		w.slot.stuckAt = ""
	}
	m.client.slots.put(w.slot)
	m.expectOf(w, err != nil || w.applied > 0, "has succeeded, but was not applied")
	m.expectOf(w, !w.isRefused || w.isMisled || w.applied == 0, "was applied despite its error")
}

// giveUp ends the context of a write, or the attempts of a single one.
func (m *model) giveUp(w *modelWrite) {
	switch {
	case w.gates != nil:
		for i, p := range w.ahead {
			p.removeWriter(w.gates[i])
		}
		m.finish(w, ErrUnavailable)
	case w.call != nil:
		w.flight.p.leave(m.now, w.call, oneOf(m, context.DeadlineExceeded, context.Canceled))
		m.judge(w.flight)
	default: // its copy stays in the network
		w.isMisled = true
		m.finish(w, oneOf[error](m, ErrOutcomeUnknown, m.drawPage(), modelRefusal(503, ErrNoLeader)))
		if m.chance(50) && len(m.client.merger.doubts[w.subject]) == 0 {
			w.successor = &modelWrite{caller: w.caller, subject: w.subject}
			m.beginSome(w.successor)
		}
	}
}

// wakeCallers lets each caller continue that can.
func (m *model) wakeCallers() {
	for _, w := range m.callers {
		switch {
		case w == nil:
		case w.gates != nil:
			if !slices.ContainsFunc(w.gates, func(gate <-chan struct{}) bool { return !isClosed(gate) }) {
				m.seen["a write has waited"]++
				m.sendAlone(w)
			}
		case w.call == nil:
			if w.request.results != nil {
				m.finish(w, nil)
			}
		case !isClosed(w.call.done):
		case w.call.wasNotApplied:
			m.sendAlone(w)
		default:
			m.finish(w, w.call.err)
		}
	}
}

// ---- pipelines ----

func (m *model) attempt(f *modelFlight) {
	f.endpoint = m.client.index(m.client.untried(m.random.Uint64N(12), f.p.round)) // other calls move the client
	body, limit := f.p.begin(m.now, func() { f.isCut, f.wasCut = true, true })
	if m.judge(f); body == nil {
		return
	}
	m.expect(f.p.waiting == 0 || !m.now.Add(limit).After(f.p.timeout), "an attempt outlasts the timeout")
	if m.plant == "no call is withdrawn" && len(f.responses) == 0 {
		body = bytes.ReplaceAll(body, []byte(`"withdrawn":true`), []byte(`"withdrawn":false`))
	}
	var sent struct{ Do []struct{ Withdrawn bool } }
	m.expect(json.Unmarshal(body, &sent) == nil && len(sent.Do) == f.p.encodedCalls(), "the body is "+string(body))
	r := &modelRequest{slot: *f.slot, writes: f.writes[:len(sent.Do)], isMerged: true, expiry: f.p.expiry()}
	if r.isBare = len(sent.Do) < len(f.writes); r.isBare {
		m.seen["an attempt is bare"]++
	}
	for i, call := range sent.Do {
		r.isWanted, r.isStale = append(r.isWanted, !call.Withdrawn), append(r.isStale, f.writes[i].hasReturned)
	}
	f.isCut, f.request, m.network = false, r, append(m.network, r)
}

// conclude ends the attempt in flight.
func (m *model) conclude(f *modelFlight, hasFaults bool) {
	var failure error
	if hasFaults {
		failure = m.disturb(f)
	}
	r := f.request
	if f.request = nil; failure == nil && slices.Contains(m.network, r) {
		m.serve(r, hasFaults)
	}
	switch {
	case failure != nil:
		m.fail(f, failure)
	case r.refusal != nil:
		m.fail(f, r.refusal)
	default:
		f.isFree, f.responses = true, append(f.responses, "200")
		f.isUnknown = f.isUnknown || slices.ContainsFunc(r.results, func(one callResult) bool { return one.Status == 503 })
		f.p.answered(r.results)
	}
	m.judge(f)
}

func (m *model) fail(f *modelFlight, failure error) {
	refusal, isRefusal := failure.(*Error)
	delivered := failure != errModelDown && (!isRefusal || refusal.mayHaveWritten())
	isFirst, isSlotTaken := len(f.responses) == 0, errors.Is(failure, ErrKeyReused)
	f.isFree = f.isFree || isFirst && (failure == errModelDown || isSlotTaken)
	f.isUnknown = f.isUnknown || delivered || !isFirst && isSlotTaken
	if f.responses = append(f.responses, failure.Error()); isRefusal {
		f.responses[len(f.responses)-1] = fmt.Sprint(refusal.Status, " ", string(refusal.Code))
	}
	if isFirst {
		f.isLost = delivered
	} else {
		m.countRefusal(f, failure)
	}
	f.p.failed(m.now, f.endpoint, delivered, failure)
	if f.p.stage != stageOver {
		m.plantFault(f, failure)
	}
}

// countRefusal gives up the order of a pipeline's writes once the endpoints do not let the client stop a copy.
// After a lost attempt, all must have refused since the last other failure.
func (m *model) countRefusal(f *modelFlight, failure error) {
	if isLastingRefusal(failure) {
		f.refusals++
		f.refusing[f.endpoint] = true
	} else if f.isLost {
		f.refusals = 0
		clear(f.refusing)
	}
	isOld := m.now.Sub(f.p.calls[0].began) >= attemptTimeout
	byAll := f.refusals >= 3 && len(f.refusing) == len(m.weather) && (isOld || !f.wasCut)
	byMost := 2*len(f.refusing) > len(m.weather) && isOld && !f.isLost
	if byAll || byMost && f.refusals >= 2 {
		m.seen["the endpoints refuse a pipeline in doubt"]++
		for _, w := range f.writes {
			w.isOrdered = false
		}
	}
}

func (m *model) plantFault(f *modelFlight, failure error) {
	p, isPage := f.p, errors.Is(failure, ErrBadResponse)
	switch {
	case m.plant == "a node's refusal ends the doubt" && len(f.responses) == 1 && !f.isUnknown && !isPage,
		m.plant == "a proxy's second refusal ends the doubt" && len(f.responses) == 2 && !f.isUnknown && isPage:
		p.releaseCalls()
	case m.plant == "the doubt ends with the timeout" && m.now.After(p.timeout),
		m.plant == "the doubt ends with the last caller" && p.waiting == 0,
		m.plant == "a doubt after refusals ends with the last caller" && p.waiting == 0 && !f.isUnknown:
		p.abandon(nil)
	case m.plant == "the first refusal ends the wait" && f.refusals > 0:
		p.openGate()
	case m.plant == "refusals end the wait soon after a cut" && p.isRefused():
		p.openGate()
	case m.plant == "a bare attempt has no unknown outcome" && len(f.responses) > 1 && p.stage == stageBare:
		p.hasUnknownOutcome = false
	case m.plant == "each refusal is an unknown outcome":
		p.hasUnknownOutcome = true
	}
}

// judge holds the calls that have just ended to the invariant, and to the errors of a single call.
func (m *model) judge(f *modelFlight) {
	for _, w := range f.writes {
		if f.judged[w] || !w.call.hasEnded {
			continue
		}
		f.judged[w], w.isMisled = true, !f.isUnknown && f.request == nil && !f.isFree
		isUnknown := errors.Is(w.call.err, ErrOutcomeUnknown)
		m.expectOf(w, !w.call.wasNotApplied || f.isFree, "has got a new key")
		m.expectOf(w, !w.isMisled && !w.call.wasNotApplied || !isUnknown, "is needlessly unknown")
	}
}

// advance lets the goroutine of a pipeline take a step, if it can.
func (m *model) advance(f *modelFlight, hasFaults bool) {
	if f.request != nil {
		if m.conclude(f, hasFaults); f.p.stage != stageOver {
			if f.due = f.p.planNextAttempt(m.now, firstPause); f.due.Equal(f.p.expiry()) {
				m.seen["a pipeline rests"]++
			}
			m.judge(f)
			m.expect(f.p.waiting == 0 || !f.due.After(m.now.Add(firstPause)), "a pipeline rests with callers")
		}
	} else if len(f.p.wake) > 0 || !m.now.Before(f.due) {
		m.attempt(f)
	}
	if f.p.stage == stageOver {
		m.flights = slices.DeleteFunc(m.flights, func(other *modelFlight) bool { return other == f })
		if m.records[f.slot.name].number <= f.slot.number && m.chance(50) { // another pipeline may need it only later
			m.client.merger.lanes[0].slots.put(f.slot)
		}
	}
}

// ---- a run ----

func (m *model) pass(d time.Duration) {
	m.now = m.now.Add(d)
	m.network = slices.DeleteFunc(m.network, func(r *modelRequest) bool {
		isAwaited := r.writes[0].request == r && !r.writes[0].hasReturned ||
			slices.ContainsFunc(m.flights, func(f *modelFlight) bool { return f.request == r })
		return !isAwaited && !m.now.Before(r.expiry)
	})
	for _, f := range m.flights {
		f.p.cutForWriters(m.now)
	}
}

// changeWeather lets no endpoint fail, or some, or all in the same way.
func (m *model) changeWeather() {
	failure, percent := m.drawFailure(), oneOf(m, 0, 0, 0, 70, 100)
	for i := range m.weather {
		if m.weather[i] = nil; m.chance(percent) {
			m.weather[i] = failure
		} else if percent > 0 && m.chance(50) {
			m.weather[i] = errModelDown
		}
	}
}

func (m *model) step() {
	w := oneOf(m, m.callers[:]...)
	switch draw := m.random.IntN(100); {
	case draw < 15:
		m.beginSome()
	case draw < 55 && len(m.flights) > 0:
		if f := oneOf(m, m.flights...); !f.isSlow || m.chance(10) {
			m.advance(f, true)
		}
	case draw < 58 && len(m.flights) > 0: // refusals come much faster than anything else
		f := oneOf(m, m.flights...)
		for steps := m.random.IntN(20); steps > 0 && f.p.stage != stageOver; steps-- {
			m.advance(f, true)
			m.pass(firstPause)
		}
	case draw < 70 && w != nil && w.slot != nil:
		m.serve(w.request, true)
		for _, r := range slices.Clone(m.network) { // this is the worst moment for a stuck copy
			if r.isMerged && r.writes[0].flight.request != r && m.chance(50) {
				m.serve(r, true)
			}
		}
	case draw < 70:
	case draw < 75 && len(m.network) > 0:
		r := oneOf(m, m.network...)
		if m.chance(20) {
			m.repeat(r)
		}
		m.serve(r, true)
	case draw < 79: // deadlines often end together
		for _, w := range m.callers {
			if w != nil && w.call != nil && m.chance(70) {
				m.giveUp(w)
			}
		}
	case draw < 88 && w != nil:
		m.giveUp(w)
	case draw < 91:
		m.changeWeather()
	default:
		m.pass(time.Millisecond << m.random.IntN(m.pace))
	}
	m.wakeCallers()
}

// run returns all that has gone wrong.
func (m *model) run() []string {
	for range 1000 {
		m.step()
	}
	// Without faults, all callers get their results at once, and all pipelines end in time.
	for range 10 {
		m.advanceAll()
		for _, w := range m.callers {
			if w != nil && w.slot != nil {
				m.serve(w.request, false)
			}
		}
		m.wakeCallers()
		m.pass(firstPause)
	}
	m.expect(m.callers == [len(m.callers)]*modelWrite{}, "a caller still waits")
	for len(m.network) > 0 {
		m.serve(m.network[0], false)
	}
	m.pass(doubtMemory)
	for range 3 {
		m.advanceAll()
	}
	m.expect(len(m.flights) == 0 && len(m.client.merger.doubts) == 0, "a pipeline is still in doubt")
	return m.wrong
}

func (m *model) advanceAll() {
	for _, f := range slices.Clone(m.flights) {
		m.advance(f, false)
	}
}
