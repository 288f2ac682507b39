package insi

import (
	"bytes"
	"context"
)

// A TypedQueue is a queue whose jobs are values of T. They are stored as JSON, which must be an object
// or an array. So T is usually a struct with exported fields.
type TypedQueue[T any] struct{ *Queue }

// Typed returns the same queue, with jobs of the type T.
func (q *Queue) Typed[T any]() TypedQueue[T] { return TypedQueue[T]{q} }

// Encode returns the value of a job with this data, for calls that take bytes, such as
// [Queue.Schedule], [JobBatch.Push] and [Job.Restart].
func (q TypedQueue[T]) Encode(data T) ([]byte, error) {
	return encodeData(&data) // MarshalJSON may need a pointer
}

// Push adds a job, as [Queue.PushWith] does.
func (q TypedQueue[T]) Push(ctx context.Context, data T, options PushOptions) (id string, err error) {
	value, err := q.Encode(data)
	if err != nil {
		return "", err
	}
	return q.PushWith(ctx, value, options)
}

// PushIn adds a push to tx, as [Tx.PushWith] does, and returns tx.
func (q TypedQueue[T]) PushIn(tx *Tx, data T, options PushOptions) *Tx {
	value, err := q.Encode(data)
	tx.fail(err)
	return tx.PushWith(q.Queue, value, options)
}

// Work is [Queue.Work] for a handler that gets the job's data.
func (q TypedQueue[T]) Work(ctx context.Context, concurrency int, handle func(context.Context, *Job, T) error) error {
	return q.Queue.Work(ctx, concurrency, q.Handler(handle))
}

// Handler returns a handler that decodes the job for handle. If the job does not fit T, the attempt fails.
func (q TypedQueue[T]) Handler(handle func(context.Context, *Job, T) error) func(context.Context, *Job) error {
	if handle == nil {
		return nil // Work refuses that
	}
	return func(ctx context.Context, job *Job) error {
		var data T
		if err := job.Decode(&data); err != nil {
			return err
		}
		return handle(ctx, job, data)
	}
}

// Decode unmarshals the value into out. It returns [ErrBadRequest] unless that is a JSON object or array.
func (j *Job) Decode(out any) error { return decodeData(j.Value, out) }

// Decode unmarshals the value, as [Job.Decode] does.
func (e Entry) Decode(out any) error { return decodeData(e.Value, out) }

// Decode unmarshals the value, as [Job.Decode] does.
func (it Item) Decode(out any) error { return decodeData(it.Value, out) }

// Decode unmarshals the value, as [Job.Decode] does.
func (r Run) Decode(out any) error { return decodeData(r.Value, out) }

// isData excludes scalars, because the text "9" and the number 9 would be the same value.
func isData(value []byte) bool {
	value = bytes.TrimSpace(value)
	return len(value) > 0 && (value[0] == '{' || value[0] == '[')
}

func encodeData(data any) ([]byte, error) {
	value, err := marshal(data)
	if err == nil && !isData(value) {
		return nil, misuse("the data of a job must be a JSON object or array; push other values as bytes")
	}
	return value, err
}

func decodeData(value []byte, out any) error {
	if !isData(value) {
		return misuse("the value is not a JSON object or array; read it as text or bytes")
	}
	if err := unmarshalData(value, out); err != nil {
		return misuse("cannot decode the value: %w", err)
	}
	return nil
}

// asBytes returns text and bytes as they are. It returns false for any other type.
func asBytes(data any) ([]byte, bool) {
	if text, isText := data.(string); isText {
		return []byte(text), true
	}
	value, isBytes := data.([]byte)
	return value, isBytes
}
