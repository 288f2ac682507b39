package insi

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
)

var errNoTurn = errors.New("all connections of the client were busy; see WithConnections")

// A pool has the connections that new attempts use.
type pool struct {
	// Blobs and backups use HTTP/1.1: on a shared connection they would delay renewals and pings.
	calls, bulk *http.Transport
	born        time.Time
}

// newPool must not refer to the client, or idle connections would keep that from being collected.
func newPool(settings *tls.Config, connections *group) *pool {
	newTransport := func(http2 bool) *http.Transport {
		return &http.Transport{
			DialContext:           connections.dial,
			TLSClientConfig:       settings.Clone(),
			TLSHandshakeTimeout:   attemptTimeout,
			ExpectContinueTimeout: time.Second,
			DisableCompression:    true,
			WriteBufferSize:       16 << 10, // a usual pipeline leaves in one write
			MaxIdleConnsPerHost:   256,
			IdleConnTimeout:       time.Minute, // a node closes it after 75 s
			ForceAttemptHTTP2:     http2,
			// Pings end the waits on a frozen connection.
			HTTP2: &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: 3 * time.Second},
		}
	}
	return &pool{newTransport(true), newTransport(false), time.Now()}
}

// isOld reports whether the deadline of a call may retire the pool. Calls with short deadlines must
// leave dead connections, too, but not with a handshake each.
func (p *pool) isOld() bool { return time.Since(p.born) > time.Second }

func (p *pool) closeIdle() {
	p.calls.CloseIdleConnections()
	p.bulk.CloseIdleConnections()
}

// retire replaces a pool in which a connection has failed. Its other connections probably lead to
// the same machine, and each would cost an attempt. Requests that are under way continue.
func (c *Client) retire(p *pool) {
	if c.pool.Load() == p && c.pool.CompareAndSwap(p, newPool(c.tls, c.connections)) {
		p.closeIdle()
	}
}

// A turn is the element that an attempt has in one of the client's bounds, if any.
type turn struct{ in chan struct{} }

// tryTake takes an element if that needs no wait.
func (t *turn) tryTake(bound chan struct{}) bool {
	select {
	case bound <- struct{}{}:
		t.in = bound
		return true
	default:
		return false
	}
}

func (t *turn) end() {
	if t.in != nil {
		<-t.in
		t.in = nil
	}
}

// takeTurn bounds the attempts that are under way, and so the connections. Waits, streams and
// transfers need no turn, because they would keep it for long. Renewals have their own turns, and
// soon go without one: those ahead of them may be at a frozen node, and have more time.
func (c *Client) takeTurn(ctx context.Context, r *request, t *turn, deadline time.Time) bool {
	if r.wait > 0 || r.isBulk || r.isStream || r.firstAttempt != nil {
		return true
	}
	turns := c.turns
	if r.isRenewal {
		turns, deadline = c.renewalTurns, time.Now().Add(min(r.patience, c.timeout)/4)
	}
	if t.tryTake(turns) { // most calls need no timer
		return true
	}
	select {
	case turns <- struct{}{}:
		t.in = turns
		return true
	case <-time.After(time.Until(deadline)):
		return r.isRenewal
	case <-ctx.Done():
	case <-c.connections.ctx.Done():
	}
	return false
}

// dial opens a connection that ends with the group. A transport itself closes only idle ones.
func (g *group) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, leave, err := g.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	conn, err := (&net.Dialer{Timeout: attemptTimeout / 2}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &connection{conn, g, context.AfterFunc(g.ctx, func() { conn.Close() })}, nil
}

type connection struct {
	net.Conn
	group  *group
	forget func() bool
}

// Write fails as soon as the group has ended. Its connections close one by one, and net/http would
// repeat the request of a closed one on another.
func (c *connection) Write(p []byte) (int, error) {
	if c.group.ctx.Err() != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c *connection) Close() error {
	c.forget()
	return c.Conn.Close()
}
