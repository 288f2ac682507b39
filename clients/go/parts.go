package insi

// Fan-out and fan-in. The libraries of all languages share these keys and headers.
//
// Each part has a marker: a value that only the part's ack deletes. The marker's key is also the
// part's order key. So a part has failed if its marker exists, and its queue has no job with that key.

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"
)

const (
	maxParts = 990 // a transaction has up to 1000 calls

	partHeader        = "insi-part"
	partsPrefixHeader = "insi-parts"
	partsQueueHeader  = "insi-parts-queue"
)

var (
	partsPrefixForm = regexp.MustCompile(`^/parts/[0-9a-f]{32}/$`)
	markerForm      = regexp.MustCompile(`^/parts/[0-9a-f]{32}/[0-9]{3}$`)
)

// FanOut pushes a job to queue for each of up to 990 parts, and one with value to final, whose
// handler calls [Job.FanIn]. It has one place in the results, where [Commit.JobID] finds the final job.
// A [JobBatch] does more, once all nodes run 1.0.0.
func (tx *Tx) FanOut(queue *Queue, parts [][]byte, final *Queue, value []byte) *Tx {
	if len(parts) > maxParts {
		tx.fail(fmt.Errorf("%w: a fan-out has up to %d parts, not %d", ErrBatchTooLarge, maxParts, len(parts)))
		parts = nil
	}
	var name [16]byte
	rand.Read(name[:])
	prefix := fmt.Sprintf("%s/parts/%x/", queue.name, name)
	companions, markers := tx.client.Tx(), []json.RawMessage{}
	for number, part := range parts {
		key := fmt.Sprintf("%s%03d", prefix, number)
		marker, err := fields{"key": key, "value": part}.encode()
		tx.fail(err)
		markers = append(markers, marker)
		companions.PushWith(queue, part, PushOptions{OrderKey: key, Headers: Headers{partHeader: "1"}})
	}
	if len(markers) > 0 {
		companions.add("/batchset", fields{"items": markers})
	}
	tx.fail(companions.err)
	headers := Headers{partsPrefixHeader: prefix, partsQueueHeader: queue.name}
	tx.PushWith(final, value, PushOptions{Headers: headers}).last().companions = companions.calls
	return tx
}

// FanIn is for the final job of a [Tx.FanOut]. While a part is still in its queue, it postpones the
// job, and the handler should return. Otherwise done is true, and failed has the values of the parts
// that have not succeeded, in their order.
func (j *Job) FanIn(ctx context.Context) (failed []Entry, done bool, err error) {
	c, prefix, queue := j.queue.client, j.Headers[partsPrefixHeader], j.Headers[partsQueueHeader]
	if queue == "" || !hasForm(prefix, queue, partsPrefixForm) {
		return nil, false, fmt.Errorf("%w: FanIn needs the final job of a fan-out", ErrBadRequest)
	}
	if isOpen, err := c.Queue(queue).hasPart(ctx, prefix); err != nil {
		return nil, false, err
	} else if isOpen {
		return nil, false, j.postponeFanIn(ctx)
	}
	var keys []string
	for marker, err := range c.List(ctx, prefix, ListOptions{}) { // a part may have succeeded meanwhile
		if err != nil {
			return nil, false, err
		}
		failed, keys = append(failed, marker), append(keys, marker.Key)
	}
	if len(keys) > 0 {
		j.Tx.add("/batchdelete", fields{"keys": keys})
	}
	return failed, true, nil
}

// hasPart reports whether the queue has the job of any marker with this prefix.
func (q *Queue) hasPart(ctx context.Context, prefix string) (bool, error) {
	lastFirst := url.Values{"prefix": {prefix}, "reverse": {"true"}} // the last part usually ends last
	for key, err := range pages[string](ctx, q.client, "/iterate/prefix", lastFirst, 0) {
		if err != nil {
			return false, err
		}
		for _, err := range q.Items(ctx, ItemsOptions{OrderKey: key, NoValues: true}) {
			return err == nil, err
		}
	}
	return false, nil
}

func (j *Job) postponeFanIn(ctx context.Context) error {
	own, err := j.queue.item(ctx, j.ID, false)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	return j.Postpone(ctx, min(500*time.Millisecond+own.Age/20, 30*time.Second))
}

// hasMarker reports whether the job's ack deletes the value with its order key. That of a part in
// another queue, such as its dead letters', does not.
func (j *Job) hasMarker() bool {
	_, isPart := j.Headers[partHeader]
	return isPart && !j.isDone.Load() && hasForm(j.OrderKey, j.queue.name, markerForm)
}

// hasForm keeps a producer from making a worker read or delete any other keys.
func hasForm(key, queue string, form *regexp.Regexp) bool {
	rest, found := strings.CutPrefix(key, queue)
	return found && form.MatchString(rest)
}
