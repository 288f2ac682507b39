// Driver steers the Go library for the conformance suite. ../../README.md has the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"
	_ "unsafe" // for go:linkname

	"github.com/netresearch/go-cron"
	"insi.internal/insi"
)

type object = map[string]any

// A message is a request, or the answer to an ask.
type message struct {
	ID, On int64
	Op     string
	Args   arguments

	Answer            int64
	Calls             []arguments
	Value             value
	Fail, Crash, Dead string
	Ack               bool
	Postpone, Nack    *seconds
	Cancelled         bool
	Restart           json.RawMessage
	SetResult         value `json:"set_result"`

	Held   []arguments
	Client int64
	Ignore bool

	Do                                []arguments
	Raise, Settle, Unstorable, Cancel bool
	Final                             string
	Result                            json.RawMessage
	JobCalls                          []arguments `json:"job_calls"`
	Block                             seconds
}

// arguments has those of all requests, and of the calls of a transaction.
type arguments struct {
	Op, Key, Prefix, Name, Topic, After, Of, Path, File, Owner, Dead, Token, CA, ID, Scope string

	End, To, State, Error, Unique, Cron, TZ, Once     string
	Added, Optional                                   bool
	Topics                                            *[]string
	Priority                                          int
	Now                                               int64
	Results, Deadline, Duration                       seconds
	Keys, IDs                                         []string
	Reverse, All, Evict, Events, Blind, Always, Stale bool
	Values, Exists, Ordered, Exact                    *bool
	Index                                             *uint64
	Stream                                            bool
	Offset, Length, Skip, Source                      int64
	SHA256                                            value
	Value, Old, Result, Start                         value
	Timeout, TTL, Lease, Delay, Per, Interval         seconds
	Wait                                              *seconds
	Parts                                             []value
	Queue, Then, Job, Lock, Entry, Batch, Client      int64
	Limit, Concurrency, Tries                         int
	Endpoints, Rights                                 []string
	Only                                              map[string]json.RawMessage
	Data, Body                                        json.RawMessage
	Base64                                            []byte
	Calls, Do                                         []arguments
	Children                                          map[string]arguments
	Queues                                            []int64
	Retry                                             bool
	FairKey                                           string   `json:"fair_key"`
	FairMaxLeased                                     *int     `json:"fair_max_leased"`
	FairRateLimit                                     *int     `json:"fair_rate_limit"`
	FairRatePer                                       seconds  `json:"fair_rate_per"`
	Amount                                            int64    `json:",string"`
	OldValue                                          *value   `json:"old_value"`
	RetryDelay                                        *seconds `json:"retry_delay"`
	RemoveTopics                                      []string `json:"remove_topics"`
	FollowUp                                          bool     `json:"follow_up"`
	FollowLeader                                      *bool    `json:"follow_leader"`
	Merging                                           *bool
	OrderKey                                          string   `json:"order_key"`
	OrderByTopic                                      *bool    `json:"order_by_topic"`
	MaxLeased                                         *int     `json:"max_leased"`
	MaxLength                                         *int     `json:"max_length"`
	ExpireAfter                                       *seconds `json:"expire_after"`
	KeepRuns                                          *seconds `json:"keep_runs"`
	RateLimit                                         *int     `json:"rate_limit"`
	RatePer                                           seconds  `json:"rate_per"`
	SealAfter                                         seconds  `json:"seal_after"`
	NoDead                                            bool     `json:"no_dead"`
	Consumer, Tracing                                 string
	Headers                                           insi.Headers
	Within                                            *within
	MaxAttempts                                       int    `json:"max_attempts"`
	ContentType                                       string `json:"content_type"`
	ContentDisposition                                string `json:"content_disposition"`
	CacheControl                                      string `json:"cache_control"`
	IfIndex                                           uint64 `json:"if_index"`
	IfAbsent                                          bool   `json:"if_absent"`
	ValueBytes                                        int64  `json:"value_bytes"`
}

type seconds float64

func (s seconds) duration() time.Duration { return time.Duration(float64(s) * float64(time.Second)) }

// A value is a string in JSON if it is text.
type value []byte

func (v value) MarshalJSON() ([]byte, error) {
	switch {
	case v == nil:
		return []byte("null"), nil
	case utf8.Valid(v):
		return json.Marshal(string(v))
	}
	return json.Marshal(object{"base64": []byte(v)})
}

func (v *value) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) == nil {
		*v = value(text)
		return nil
	}
	var binary struct{ Base64 []byte }
	err := json.Unmarshal(data, &binary)
	*v = binary.Base64
	return err
}

var (
	objects, stops, answers sync.Map // by the number of a request, or of an ask
	asks                    atomic.Int64
	writing                 sync.Mutex
)

// The library's clock for schedules is not part of its API.
//
//go:linkname wallClock insi.internal/insi.wallClock
var wallClock func() time.Time

var clockShift atomic.Int64

//go:linkname refusalPatience insi.internal/insi.refusalPatience
var refusalPatience time.Duration

var parseCron = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.DowOrDom).Parse

func main() {
	if patience, err := time.ParseDuration(os.Getenv("INSI_TEST_REFUSAL_PATIENCE") + "s"); err == nil {
		refusalPatience = patience
	}
	wallClock = func() time.Time { return time.Now().Add(time.Duration(clockShift.Load())) }
	for input := json.NewDecoder(os.Stdin); ; {
		var m message
		if err := input.Decode(&m); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if answer, ok := answers.LoadAndDelete(m.Answer); ok {
			answer.(chan message) <- m
			continue
		}
		ctx, stop := context.WithCancel(context.Background())
		stops.Store(m.ID, stop)
		go func() {
			defer stops.Delete(m.ID)
			defer stop()
			result, err := request{ctx, m.ID, m.Args}.run(m.On, m.Op)
			if errors.Is(err, context.Canceled) && ctx.Err() != nil {
				result, err = nil, nil
			}
			if err != nil {
				write(object{"id": m.ID, "error": describe(err)})
			} else {
				write(object{"id": m.ID, "result": result})
			}
		}()
	}
}

func write(line object) {
	writing.Lock()
	defer writing.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func describe(err error) object {
	code := insi.Code("OTHER")
	errors.As(err, &code)
	kinds := []insi.Code{insi.ErrUnavailable, insi.ErrBadRequest, insi.ErrConflict, insi.ErrNotFound}
	kinds = slices.DeleteFunc(kinds, func(kind insi.Code) bool { return !errors.Is(err, kind) })
	described := object{"type": string(code), "kinds": kinds, "message": err.Error()}
	if refusal := (*insi.Error)(nil); errors.As(err, &refusal) {
		described["reason"] = refusal.Reason
		if refusal.Call >= 0 {
			described["call"] = refusal.Call
		}
	}
	if failed := (*insi.JobError)(nil); errors.As(err, &failed) {
		described["error"] = failed.Text
	}
	if failed, ok := errors.AsType[childFailure](err); ok {
		described["results"], described["errors"] = failed.results, failed.Errors
	}
	return described
}

type request struct {
	ctx context.Context
	id  int64
	arguments
}

func (r request) keep(thing any) { objects.Store(r.id, thing) }

func kept[T any](id int64) T {
	thing, _ := objects.Load(id)
	return thing.(T)
}

func crash(text string) { panic(text) }

// ask lets the suite play the user's function. The channels may be nil.
func (r request) ask(with object, lost, stopping <-chan struct{}) (message, error) {
	number, answer := asks.Add(1), make(chan message, 1)
	answers.Store(number, answer)
	write(object{"id": r.id, "ask": number, "with": with})
	for {
		select {
		case <-lost:
			write(object{"id": r.id, "lost": number})
			lost = nil
		case <-stopping:
			write(object{"id": r.id, "stopping": number})
			stopping = nil
		case m := <-answer:
			if m.Crash != "" {
				crash(m.Crash)
			}
			if m.Fail != "" {
				return m, errors.New(m.Fail)
			}
			if m.Cancelled {
				return m, insi.ErrCancelled
			}
			if m.Final != "" {
				return m, fmt.Errorf("%w: %s", insi.ErrStepFailed, m.Final)
			}
			return m, nil
		}
	}
}
