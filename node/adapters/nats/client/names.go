// The history never reuses the name of a stream or a consumer. This file maps its names to reusable
// server-side names, so that runs test deleting and recreating an object.

package main

import "sync"

// registry guards all names, and the client's tables of streams and consumers.
var registry sync.Mutex

// A name is the server's name for one stream or consumer of the history.
type name struct {
	text string
	// The number of requests that may still take effect. If the name were reused, they would affect
	// the new object.
	unsettled int
	isClosed  bool // Its deletion has begun.
	isDeleted bool
}

// A pool holds the names that are safe to use again.
type pool []string

// take returns a name from the pool, or `unused` if the pool is empty. The caller holds `registry`.
func (p *pool) take(unused string) *name {
	if len(*p) > 0 {
		unused, *p = (*p)[0], (*p)[1:]
	}
	return &name{text: unused}
}

// change sends a request that modifies the named object.
func (n *name) change(request func() error) error {
	registry.Lock()
	if n.isClosed {
		registry.Unlock()
		return Refuse(Aborted, "%s is being deleted", n.text)
	}
	n.unsettled++
	registry.Unlock()
	return n.settle(request())
}

func (n *name) settle(err error) error {
	registry.Lock()
	defer registry.Unlock()
	if _, isDefinite := err.(*Refusal); err == nil || isDefinite {
		n.unsettled--
	}
	return err
}

// remove sends the request that deletes the named object, and then returns the name to the pool if that is safe.
func (n *name) remove(p *pool, request func() error) error {
	registry.Lock()
	if n.isDeleted {
		registry.Unlock()
		return nil
	}
	n.isClosed = true
	n.unsettled++
	registry.Unlock()
	err := n.settle(request())
	registry.Lock()
	defer registry.Unlock()
	if err == nil && !n.isDeleted && n.unsettled == 0 {
		*p = append(*p, n.text)
	}
	n.isDeleted = n.isDeleted || err == nil
	return err
}

// retire keeps a name from being used again.
func (n *name) retire() {
	registry.Lock()
	defer registry.Unlock()
	n.unsettled++
}
