package insi

import (
	"context"
	"net/url"
)

// A Counter is a durable 64-bit integer that is never below 0. A missing one counts as 0.
type Counter struct {
	client *Client
	key    string
}

// Counter returns the counter of a key. It does no I/O.
func (c *Client) Counter(key string) Counter { return Counter{c, key} }

// Get returns the number.
func (n Counter) Get(ctx context.Context) (int64, error) {
	var result struct{ Value int64 }
	err := n.client.get(ctx, "/atomic/get", url.Values{"key": {n.key}}, &result)
	return result.Value, err
}

// Add adds an amount, and returns the sum. A sum below 0 becomes 0.
func (n Counter) Add(ctx context.Context, amount int64) (int64, error) {
	return n.add(ctx, fields{"key": n.key, "delta": amount})
}

// Take subtracts an amount, and returns the rest. If the counter has less, it stays unchanged, and
// Take returns [ErrInsufficient].
func (n Counter) Take(ctx context.Context, amount int64) (int64, error) {
	if amount < 0 {
		return 0, errNegative
	}
	rest, err := n.add(ctx, takeFields(n.key, amount))
	return rest, asInsufficient(err)
}

// Set sets the number.
func (n Counter) Set(ctx context.Context, amount int64) error {
	if amount < 0 {
		return errNegative
	}
	// A node of 0.3.0 would ignore a first value.
	tx := n.client.Tx().add("/atomic/new", fields{"key": n.key, "overwrite": true})
	_, err := tx.Add(n.key, amount).Commit(ctx)
	return err
}

// Delete removes the counter. It need not exist.
func (n Counter) Delete(ctx context.Context) error {
	return n.client.post(ctx, "/atomic/delete", fields{"key": n.key}, nil)
}

func (n Counter) add(ctx context.Context, body fields) (int64, error) {
	var sum item
	if err := n.client.post(ctx, "/atomic/add", body, &sum); err != nil {
		return 0, err
	}
	return sum.number()
}
