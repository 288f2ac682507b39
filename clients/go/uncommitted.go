package insi

// This file notices transactions that nobody commits. A program may drop one on purpose, so that only
// gets a warning.

import (
	"runtime"
	"slices"
	"sync"
)

// openTxs are the transactions of [Client.Tx] that have got a call since their last commit.
type openTxs struct {
	mu       sync.Mutex
	paths    map[*openTx][]string // the kinds of their calls
	reported map[string]bool      // the kinds that a warning has named
}

// An openTx stands for its Tx, which must stay collectable.
type openTx struct{ cleanup runtime.Cleanup }

// Discard drops the calls so far. End each transaction of [Client.Tx] with Commit or Discard. Otherwise
// the client logs a warning, at a garbage collection or at [Client.Close].
func (tx *Tx) Discard() {
	tx.markEnded()
	tx.calls, tx.err = nil, nil
}

func (tx *Tx) markOpen(path string) {
	all := &tx.client.openTxs
	all.mu.Lock()
	defer all.mu.Unlock()
	if tx.open == nil {
		tx.open = &openTx{}
		tx.open.cleanup = runtime.AddCleanup(tx, tx.client.warnOfDropped, tx.open)
	}
	if paths := all.paths[tx.open]; !slices.Contains(paths, path) {
		all.paths[tx.open] = append(paths, path)
	}
}

func (tx *Tx) markEnded() {
	if tx.open == nil {
		return
	}
	tx.open.cleanup.Stop()
	all := &tx.client.openTxs
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.paths, tx.open)
	tx.open = nil
}

// warnOfDropped warns once for each kind of call. With nil, all open transactions count as dropped.
func (c *Client) warnOfDropped(dropped *openTx) {
	all := &c.openTxs
	all.mu.Lock()
	paths := all.paths[dropped]
	if delete(all.paths, dropped); dropped == nil {
		for _, more := range all.paths {
			paths = append(paths, more...)
		}
	}
	var fresh []string
	for _, path := range paths {
		if !all.reported[path] {
			all.reported[path], fresh = true, append(fresh, path)
		}
	}
	all.mu.Unlock()
	if len(fresh) > 0 {
		c.warn("a transaction was never committed; end it with Commit or Discard", "calls", fresh)
	}
}
