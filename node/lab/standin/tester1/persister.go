// Package tester stands in for the course's package tester1, of 2025 and later.
package tester

import "sync"

// Persister is used if a solution comes without the course's.
type Persister struct {
	mutex           sync.Mutex
	state, snapshot []byte
}

func MakePersister() *Persister { return &Persister{} }

func (p *Persister) Save(state, snapshot []byte) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.state, p.snapshot = append([]byte{}, state...), append([]byte{}, snapshot...)
}

func (p *Persister) ReadRaftState() []byte { return p.read(&p.state) }
func (p *Persister) ReadSnapshot() []byte  { return p.read(&p.snapshot) }
func (p *Persister) RaftStateSize() int    { return len(p.ReadRaftState()) }
func (p *Persister) SnapshotSize() int     { return len(p.ReadSnapshot()) }

func (p *Persister) read(field *[]byte) []byte {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return append([]byte{}, *field...)
}
