package insi

import (
	"context"
	"iter"
)

// A Stale is a view whose reads a node answers from its own state. They need no leader and no round
// trip between nodes, but may lack recent writes.
type Stale struct{ keys keyReader }

// Stale returns that view of the values.
func (c *Client) Stale() Stale { return Stale{keyReader{c, OfValues, true}} }

// Cache returns the same view of the cache.
func (s Stale) Cache() Stale { return Stale{keyReader{s.keys.client, OfCache, true}} }

// Get is like [Client.Get].
func (s Stale) Get(ctx context.Context, key string) (Entry, error) { return s.keys.get(ctx, key) }

// GetMany is like [Client.GetMany].
func (s Stale) GetMany(ctx context.Context, keys ...string) ([]Entry, error) {
	return s.keys.getMany(ctx, keys)
}

// List is like [Client.List].
func (s Stale) List(ctx context.Context, prefix string, options ListOptions) iter.Seq2[Entry, error] {
	return s.keys.list(ctx, prefix, options)
}
