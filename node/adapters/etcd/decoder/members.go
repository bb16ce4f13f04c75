package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
)

// bootstrapTerm is the term of the entries that each founding member writes for itself.
const bootstrapTerm = 1

// members maps member IDs to nodes. A replaced node has several IDs.
type members struct {
	nodes       []NodeAddress
	names       map[uint64]string
	founders    []string // The founding members, as etcd logs them; nil if unknown.
	maxLearners int
}

func newMembers(nodes []NodeAddress) *members {
	return &members{nodes: nodes, names: map[uint64]string{}, maxLearners: 1}
}

func (m *members) isNode(name string) bool {
	return slices.ContainsFunc(m.nodes, func(node NodeAddress) bool { return node.ID == name })
}

func (m *members) name(id uint64) string {
	if name, known := m.names[id]; known {
		return name
	}
	return strconv.FormatUint(id, 16)
}

func (m *members) nameOrNil(id uint64) any {
	if id == 0 {
		return nil
	}
	return m.name(id)
}

func (m *members) sortedNames(ids []uint64) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = m.name(id)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (m *members) nodeAt(peerURL string) (string, bool) {
	if parsed, err := url.Parse(peerURL); err == nil {
		for _, node := range m.nodes {
			if node.IP == parsed.Hostname() {
				return node.ID, true
			}
		}
	}
	return "", false
}

// logged handles the flags that etcd logs at startup.
func (m *members) logged(line logLine) {
	if line.MaxLearners > 0 {
		m.maxLearners = line.MaxLearners
	}
	if m.founders != nil || line.ClusterState != "new" {
		return
	}
	var founders []string
	for _, member := range strings.Split(line.InitialCluster, ",") {
		_, peerURL, _ := strings.Cut(member, "=")
		name, found := m.nodeAt(peerURL)
		if !found {
			return
		}
		founders = append(founders, name)
	}
	slices.Sort(founders)
	m.founders = slices.Compact(founders)
}

// memberChange is a ConfChange with the fields of etcd's context.
type memberChange struct {
	kind      raftpb.ConfChangeType
	id        uint64
	PeerURLs  []string `json:"peerURLs"`
	IsPromote bool     `json:"isPromote"`
}

// decodeChange decodes a configuration entry, and learns the node of the member that it names.
func (m *members) decodeChange(entry *raftpb.Entry) (change memberChange, err error) {
	if entry.Type != raftpb.EntryConfChange {
		return change, fmt.Errorf("entries of type %v are not supported", entry.Type)
	}
	var raw raftpb.ConfChange
	if err = raw.Unmarshal(entry.Data); err == nil && len(raw.Context) > 0 {
		err = json.Unmarshal(raw.Context, &change)
	}
	change.kind, change.id = raw.Type, raw.NodeID
	for _, peerURL := range change.PeerURLs {
		if name, found := m.nodeAt(peerURL); found && m.names[change.id] == "" {
			m.names[change.id] = name
		}
	}
	return change, err
}

// configuration is the membership after a log prefix. It is immutable.
type configuration struct {
	index                     uint64   // The last configuration entry, even if rejected.
	voters, learners, removed []uint64 // Sorted.
	owners                    map[string]uint64
	// previous is the latest earlier configuration with different voters. votersSince is the index
	// of the change that superseded it.
	previous    *configuration
	votersSince uint64
}

// accepts mirrors RaftCluster.ValidateConfigurationChange: etcd commits invalid changes, and
// rejects them on apply.
func (c *configuration) accepts(change memberChange, maxLearners int) bool {
	isLearner := slices.Contains(c.learners, change.id)
	isMember := isLearner || slices.Contains(c.voters, change.id)
	isURLTaken := slices.ContainsFunc(change.PeerURLs, func(peerURL string) bool {
		return c.owners[peerURL] != 0 && c.owners[peerURL] != change.id
	})
	switch {
	case slices.Contains(c.removed, change.id):
		return false
	case change.kind == raftpb.ConfChangeRemoveNode:
		return isMember
	case change.kind == raftpb.ConfChangeUpdateNode:
		return isMember && !isURLTaken
	case change.IsPromote:
		return isLearner
	case change.kind == raftpb.ConfChangeAddLearnerNode && len(c.learners) >= maxLearners:
		return false
	}
	return !isMember && !isURLTaken
}

func (c *configuration) after(change memberChange, at position, maxLearners int) *configuration {
	next, id := *c, change.id
	next.index = at.index
	if !c.accepts(change, maxLearners) {
		return &next
	}
	switch change.kind {
	case raftpb.ConfChangeAddNode:
		next.voters, next.learners = with(c.voters, id), without(c.learners, id)
	case raftpb.ConfChangeAddLearnerNode:
		next.learners = with(c.learners, id)
	case raftpb.ConfChangeRemoveNode:
		next.voters, next.learners, next.removed = without(c.voters, id), without(c.learners, id), with(c.removed, id)
	}
	if !change.IsPromote {
		next.owners = map[string]uint64{}
		maps.Copy(next.owners, c.owners)
		maps.DeleteFunc(next.owners, func(_ string, owner uint64) bool { return owner == id })
		for _, peerURL := range change.PeerURLs {
			next.owners[peerURL] = id
		}
	}
	if at.term > bootstrapTerm && !slices.Equal(next.voters, c.voters) {
		next.previous, next.votersSince = c, at.index
	}
	return &next
}

func (c *configuration) isQuorum(ids []uint64) bool {
	count := 0
	for _, voter := range c.voters {
		if slices.Contains(ids, voter) {
			count++
		}
	}
	return count > len(c.voters)/2
}

func with(ids []uint64, id uint64) []uint64 {
	return slices.Sorted(slices.Values(append(without(ids, id), id)))
}

func without(ids []uint64, id uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(other uint64) bool { return other == id })
}
