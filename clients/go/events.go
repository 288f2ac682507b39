package insi

import (
	"context"
	"encoding/json"
	"iter"
	"net/url"
	"time"
)

// An Event is an event of a topic, or a gap.
type Event struct {
	Topic     string          `json:"topic"`
	Data      json.RawMessage `json:"data"`
	Index     uint64          `json:"index"` // the events of one transaction share it
	EmittedAt time.Time       `json:"emitted_at"`
	Cursor    string          `json:"-"` // Subscribe resumes after this event with it
	// Gap is not nil if events may be missing at this place. Then only Cursor is set, too.
	Gap *Gap `json:"gap"`

	isBinary bool
}

// A Gap is a range of indexes whose events the node no longer retains. From is 0 if the cluster
// was set up again, and its log has not reached the subscriber's cursor.
type Gap struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// Decode unmarshals the data into value. In an any, an integer that a float64 would round becomes a
// [json.Number].
func (e Event) Decode(value any) error { return unmarshalData(e.Data, value) }

// Bytes returns the bytes or the string that was published. For any other data it returns the JSON.
func (e Event) Bytes() []byte {
	var binary []byte
	var text *string
	switch {
	case e.isBinary && e.Decode(&binary) == nil:
		return binary
	case e.Decode(&text) == nil && text != nil:
		return []byte(*text)
	}
	return e.Data
}

// Publish publishes an event. A []byte is sent as those bytes, and any other data as JSON.
func (c *Client) Publish(ctx context.Context, topic string, data any) (index uint64, err error) {
	return c.PublishWith(ctx, topic, data, PublishOptions{})
}

// PublishOptions are the options of a publish.
type PublishOptions struct {
	FollowUp bool          // applies to the jobs of consumer groups; see [PushOptions]
	Headers  HeadersOption // for these jobs, too; subscribers do not get them
}

// PublishWith is Publish with options.
func (c *Client) PublishWith(ctx context.Context, topic string, data any, options PublishOptions) (index uint64, err error) {
	publish := Operation{Type: "publish", Name: topic, Headers: headersOf(options.Headers)}
	if err = publish.Headers.check(); err != nil {
		return 0, err
	}
	var result written
	_, err = c.produce(ctx, publish, func(ctx context.Context, traced Headers) (string, error) {
		body := func() fields { return fields{"topic": topic, "data": eventData(data)} }
		return "", c.postMessage(ctx, "/events", body, publish.Headers, traced, options.FollowUp, &result)
	})
	return result.Index, err
}

// eventData keeps fields from giving a duration the unit of the API.
func eventData(data any) any {
	if d, ok := data.(time.Duration); ok {
		return int64(d)
	}
	return data
}

// Subscribe yields the events of a topic, or of all topics that begin with a prefix and "*": in
// order, each one once, through failovers and outages. Where some may be missing, it yields a gap.
//
// It begins after the event whose [Event.Cursor] is after. If that is empty, it begins now: the
// subscription exists when Subscribe returns, even before the loop.
//
// An error is the last item: that of ctx, [ErrClosed], a refusal, or [ErrUnavailable] if the first
// connection failed. Leave the loop or end ctx to free the connection.
func (c *Client) Subscribe(ctx context.Context, topic, after string) iter.Seq2[Event, error] {
	return c.SubscribeMany(ctx, []string{topic}, after)
}

// SubscribeMany is like [Client.Subscribe], for up to 16 topics in one stream. An event that matches
// several comes once.
func (c *Client) SubscribeMany(ctx context.Context, topics []string, after string) iter.Seq2[Event, error] {
	query := url.Values{"topic": topics, "rewind": {"true"}}
	return follow(ctx, c.newStream("/events/stream", query, after), decodeEvent)
}

func decodeEvent(frame []byte, cursor string) (Event, error) {
	var event struct {
		Event
		Encoding string
	}
	err := unmarshal(frame, &event)
	event.Cursor, event.isBinary = cursor, event.Encoding == "base64"
	return event.Event, err
}
