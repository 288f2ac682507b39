package insi

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"maps"
	"net/url"
	"strconv"
	"sync"
)

// WatchOptions are the options of [Client.Watch].
type WatchOptions struct {
	Of    Kind
	Exact bool   // watch one key instead of a prefix
	After uint64 // resume after this index; with 0, the state comes first
}

// A Batch has the changes of one write, or a part of the state.
type Batch struct {
	// Reset means: forget all keys and the index. The state follows, beginning in this batch.
	Reset   bool
	Changes []Change
	// Index, unless it is 0, means that the changes so far add up to the state at this index.
	Index uint64
}

// A Change is the new state of a key. The value of a counter is its decimal number.
type Change struct {
	Entry
	Deleted bool
	Expired bool // it was deleted because its time was over; this change may come twice
	Evicted bool // it was deleted because the cache was full
}

// Watch yields the keys that begin with prefix, and then every change of them. It begins and ends
// as [Client.Subscribe] does. [Client.Mirror] applies the batches to a map for you.
func (c *Client) Watch(ctx context.Context, prefix string, options WatchOptions) iter.Seq2[Batch, error] {
	return batches(ctx, c.watchStream(prefix, options), options.Of)
}

func (c *Client) watchStream(prefix string, options WatchOptions) *stream {
	query, after := url.Values{"prefix": {prefix}}, ""
	if options.Exact {
		query = url.Values{"key": {prefix}}
	}
	if options.Of != OfValues {
		query.Set("of", string(options.Of))
	}
	if options.After != 0 {
		after = strconv.FormatUint(options.After, 10)
	}
	return c.newStream("/watch", query, after)
}

func batches(ctx context.Context, s *stream, of Kind) iter.Seq2[Batch, error] {
	return follow(ctx, s, func(data []byte, _ string) (Batch, error) {
		var frame struct {
			Reset   bool
			Index   uint64
			Changes []struct {
				item
				Deleted, Expired, Evicted bool
			}
		}
		if err := unmarshal(data, &frame); err != nil {
			return Batch{}, err
		}
		batch := Batch{Reset: frame.Reset, Index: frame.Index}
		for _, change := range frame.Changes {
			entry, err := change.entry(of)
			if err != nil {
				return Batch{}, err
			}
			batch.Changes = append(batch.Changes, Change{entry, change.Deleted, change.Expired, change.Evicted})
		}
		return batch, nil
	})
}

// A Mirror is a local copy of the keys below a prefix that stays current. It always shows a state
// that the database has had; during an outage, that is the last one. It is safe for concurrent use.
type Mirror struct {
	of     Kind
	stream *stream
	stop   func() error

	mu        sync.RWMutex
	values    map[string][]byte
	index     uint64
	isLoading bool // the state after a reset is not complete yet
	changed   chan struct{}
	err       error
}

// Mirror returns a mirror of the values whose keys begin with prefix, once it is loaded. ctx bounds
// only that: the mirror lives until it or the client is closed.
func (c *Client) Mirror(ctx context.Context, prefix string) (*Mirror, error) {
	return c.mirror(ctx, prefix, OfValues)
}

// Mirror returns a mirror of cache entries, as [Client.Mirror] does for values.
func (c Cache) Mirror(ctx context.Context, prefix string) (*Mirror, error) {
	return c.client.mirror(ctx, prefix, OfCache)
}

// Mirror returns a mirror of counters, as [Client.Mirror] does for values.
func (c Counters) Mirror(ctx context.Context, prefix string) (*Mirror, error) {
	return c.client.mirror(ctx, prefix, OfCounters)
}

func (c *Client) mirror(ctx context.Context, prefix string, of Kind) (_ *Mirror, err error) {
	m := &Mirror{of: of, stream: c.watchStream(prefix, WatchOptions{Of: of}), changed: make(chan struct{})}
	loaded := m.changed
	m.stop, err = c.background.start(func(open context.Context) error {
		err := m.follow(batches(open, m.stream, of))
		if open.Err() != nil {
			err = ErrClosed
		} else if m.Index() != 0 {
			c.report("a mirror has stopped", err, "prefix", prefix)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.err = err
		close(m.changed)
		return nil
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-loaded:
		err = m.Err()
	case <-ctx.Done():
		err = giveUp(false, ctx.Err(), nil)
	}
	if err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

func (m *Mirror) follow(batches iter.Seq2[Batch, error]) error {
	var next map[string][]byte // the state after a reset, until it is complete
	for batch, err := range batches {
		if err != nil {
			return err
		}
		if batch.Reset {
			next = map[string][]byte{}
		}
		m.mu.Lock()
		differs := false
		if next == nil {
			differs = apply(m.values, batch.Changes)
		} else if apply(next, batch.Changes); batch.Index != 0 {
			differs = m.values == nil || !maps.EqualFunc(m.values, next, bytes.Equal)
			m.values, next = next, nil
		}
		m.isLoading = next != nil
		m.index = cmp.Or(batch.Index, m.index) // an expiry has no index
		if differs {
			close(m.changed)
			m.changed = make(chan struct{})
		}
		m.mu.Unlock()
	}
	return nil
}

func apply(values map[string][]byte, changes []Change) (differs bool) {
	for _, change := range changes {
		old, existed := values[change.Key]
		if change.Deleted {
			differs = differs || existed
			delete(values, change.Key)
		} else {
			differs = differs || !existed || !bytes.Equal(old, change.Value)
			values[change.Key] = change.Value
		}
	}
	return differs
}

// Get returns the entry of a whole key, and whether it exists.
func (m *Mirror) Get(key string) (Entry, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	value, ok := m.values[key]
	return Entry{Key: key, Value: bytes.Clone(value), of: m.of}, ok
}

// Snapshot returns a copy of all keys and values, of one moment.
func (m *Mirror) Snapshot() map[string][]byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	values := make(map[string][]byte, len(m.values))
	for key, value := range m.values {
		values[key] = bytes.Clone(value)
	}
	return values
}

// Index returns an index up to which the mirror shows all writes of its keys.
func (m *Mirror) Index() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.index
}

// Changed returns a channel that is closed when a key or a value changes, or when the mirror stops.
// A write of the same value is not a change. To miss none, call it before you read.
func (m *Mirror) Changed() <-chan struct{} {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.changed
}

// Connected reports whether the mirror follows a node now. If not, it shows its last state. It
// notices a frozen node after 5 seconds.
func (m *Mirror) Connected() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.stream.isOpen.Load() && !m.isLoading
}

// Err returns why the mirror has stopped, or nil: [ErrClosed], or a refusal, such as that of a
// revoked API key. An outage does not stop it.
func (m *Mirror) Err() error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.err
}

// Close stops the mirror. It keeps its last state.
func (m *Mirror) Close() error { return m.stop() }
