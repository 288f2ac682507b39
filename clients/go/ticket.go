package insi

import (
	"context"
	"errors"
	"net/http"
)

// A ticket passes the key and the slot of a refused request on to the one that takes its place, so
// that the cluster applies only one of them. The refusal does not show that no node has the write:
// a proxy may have replaced a success, or sent a copy to another node.
//
// It serves one request at a time, and only one path. Call close after the last one.
type ticket struct {
	key       string // empty if the cluster has decided the last request
	slot      *slot
	wasLost   bool // an attempt of any of its requests may have written
	isInDoubt bool // a response was lost, a proxy may have refused only the response, or the slot is inherited
	wasReused bool // the cluster has another body under the key, so no further request may follow
}

// do is [Client.do]. The ticket may be nil.
func (t *ticket) do(ctx context.Context, c *Client, r *request, result any) error {
	if t == nil {
		_, err := c.do(ctx, r, result)
		return err
	}
	inherits := t.key != ""
	if inherits {
		r.key = t.key
	}
	t.key, t.isInDoubt, r.ticket = r.key, inherits, t
	_, err := c.do(ctx, r, result)
	if err == nil || isRemembered(err) {
		t.close(c)
	}
	if t.wasReused = inherits && errors.Is(err, ErrKeyReused); t.wasReused {
		return giveUp(true, nil, errors.New("the cluster has a request that seemed refused"))
	}
	return err
}

func (t *ticket) close(c *Client) {
	c.slots.put(t.slot)
	*t = ticket{}
}

// isRemembered reports whether the cluster gives this refusal to each copy of a write.
func isRemembered(err error) bool {
	e, ok := err.(*Error)
	return ok && e.isVerdict() && (e.Status == http.StatusNotFound || e.Status == http.StatusConflict)
}
