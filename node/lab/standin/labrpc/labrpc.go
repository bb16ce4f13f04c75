// Package labrpc stands in for the course's package, if a solution comes without it.
package labrpc

// ClientEnd is a peer's connection to another.
type ClientEnd struct {
}

// Call reports whether a reply has arrived. The build gives it a body, as it does in the course's package.
func (e *ClientEnd) Call(method string, args interface{}, reply interface{}) bool {
	return false
}
