package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

const segmentPath = "member/wal/0.wal"

type msg = raftpb.Message

// script plays a run of three nodes, in which member i is node ni.
type script struct {
	*testing.T
	decoder decoder
	wals    [4]walWriter
	conns   uint64
	out     Outputs
}

func nodeName(id uint64) string { return fmt.Sprint("n", id) }

func change(index, term uint64, kind raftpb.ConfChangeType, id uint64, context string) *raftpb.Entry {
	data := marshal(&raftpb.ConfChange{Type: kind, NodeID: id, Context: []byte(context)})
	return &raftpb.Entry{Index: index, Term: term, Type: raftpb.EntryConfChange, Data: data}
}

func peerURL(host uint64) string { return fmt.Sprintf(`{"peerURLs":["http://127.0.0.%d:2380"]}`, host) }

func newScript(t *testing.T, traced bool) *script {
	s := &script{T: t}
	s.play(Record{Type: "init", Traced: traced, PowerLoss: true, Nodes: []NodeAddress{{"n1", "127.0.0.1"}, {"n2", "127.0.0.2"}, {"n3", "127.0.0.3"}}})
	return s
}

// elected returns a traced run in which n1 leads term 2, and alone has stored index 4.
func elected(t *testing.T) *script {
	s := newScript(t, true)
	for id := uint64(1); id <= 3; id++ {
		s.restart(id)
		s.write(id, metadata(id))
		for member := uint64(1); member <= 3; member++ {
			s.write(id, change(member, 1, raftpb.ConfChangeAddNode, member, peerURL(member)))
		}
		s.save(id, hard(1, 0, 3), hard(2, 1, 3))
	}
	s.send(msg{Type: raftpb.MsgVote, From: 1, To: 2, Term: 2, Index: 3, LogTerm: 1})()
	s.send(msg{Type: raftpb.MsgVoteResp, From: 2, To: 1, Term: 2})()
	s.save(1, command(4, 2))
	s.expect("n2 vote cand=n1,cand_last_idx=3", "n1 leader term=2,last=3,granted_by=[n1 n2]", "n1 synced idx=4")
	return s
}

func (s *script) play(record Record) {
	if err := s.decoder.handle(&record, &s.out); err != nil {
		s.Fatal(err)
	}
}

func (s *script) restart(id uint64) {
	s.play(Record{Type: "file", Node: nodeName(id), Path: segmentPath, Size: 1 << 20, Data: s.wals[id].data})
	s.play(Record{Type: "start", Node: nodeName(id)})
}

func (s *script) write(id uint64, values ...marshaler) {
	offset := int64(len(s.wals[id].data))
	s.play(Record{Type: "write", Node: nodeName(id), Path: segmentPath, Offset: offset, Data: s.wals[id].add(values...)})
}

func (s *script) save(id uint64, values ...marshaler) {
	s.write(id, values...)
	s.play(Record{Type: "sync", Node: nodeName(id), Path: segmentPath})
}

func (s *script) send(message msg) (deliver func()) {
	s.conns++
	record := Record{Conn: s.conns, From: nodeName(message.From), To: nodeName(message.To), Data: post(&message)}
	for _, record.Type = range []string{"open", "send", "close"} {
		s.play(record)
	}
	record.Type, record.Bytes = "deliver", int64(len(record.Data))
	return func() { s.play(record) }
}

func (s *script) log(id uint64, text string) {
	s.play(Record{Type: "log", Node: nodeName(id), Line: fmt.Sprintf(`{"msg":%q}`, text)})
}

// replicate has n1 store an entry, receive the followers' acknowledgements, and announce a commit.
func (s *script) replicate(it *raftpb.Entry, followers ...uint64) {
	s.save(1, it)
	for _, id := range followers {
		s.send(msg{Type: raftpb.MsgAppResp, From: id, To: 1, Term: 2, Index: it.Index})()
	}
	s.send(msg{Type: raftpb.MsgApp, From: 1, To: 2, Term: 2, Commit: it.Index})
}

// expect consumes the outputs. Patterns, "node ev field=value,...", must match in order; those
// that begin with "!" must not match. No unexpected assertion may fail.
func (s *script) expect(patterns ...string) {
	s.Helper()
	rest := s.out
	for _, pattern := range patterns {
		text, isAbsent := strings.CutPrefix(pattern, "!")
		parts := append(strings.SplitN(text, " ", 3), "type=event")
		matches := func(event Fields) bool {
			return event["node"] == parts[0] && event["ev"] == parts[1] && !slices.ContainsFunc(strings.Split(parts[2], ","), func(field string) bool {
				name, value, _ := strings.Cut(field, "=")
				return fmt.Sprint(event[name]) != value
			})
		}
		if at := slices.IndexFunc(rest, matches); !isAbsent && at >= 0 {
			delete(rest[at], "holds")
			rest = rest[at+1:]
		} else if !isAbsent || slices.ContainsFunc(s.out, matches) {
			s.Fatalf("want %s in %v", pattern, s.out)
		}
	}
	for _, event := range s.out {
		if event["holds"] == false {
			s.Fatalf("unexpected %v", event)
		}
	}
	s.out = nil
}

func TestCommitCountsOnlyDeliveredAcks(t *testing.T) {
	s := elected(t)
	s.send(msg{Type: raftpb.MsgAppResp, From: 3, To: 1, Term: 2, Index: 5})
	s.replicate(command(5, 2), 2)
	s.expect("n3 ack idx=5", "n1 commit idx=5,match=map[n1:5 n2:5 n3:0]", "n1 apply idx=4", "n1 apply idx=5")
}

func TestDeposedLeader(t *testing.T) {
	s := elected(t)
	s.save(1, command(4, 3), hard(4, 0, 3))
	s.send(msg{Type: raftpb.MsgApp, From: 1, To: 2, Term: 2, Commit: 4})
	s.send(msg{Type: raftpb.MsgAppResp, From: 1, To: 2, Term: 3, Index: 9})
	s.expect("n1 step role=follower", "n1 trunc term=4,from_idx=4", "n1 hard term=4", "!n1 leader", "!n1 commit", "!n1 ack")
}

func TestMessageOfEarlierIncarnation(t *testing.T) {
	s := elected(t)
	s.play(Record{Type: "open", Conn: 99, From: "n1", To: "n2"})
	s.restart(1)
	s.play(Record{Type: "send", Conn: 99, From: "n1", To: "n2", Data: post(&msg{Type: raftpb.MsgApp, From: 1, To: 2, Term: 2})})
	s.expect("n1 start vote=n1", "!n1 leader")
}

func TestReadNeedsHeartbeatAfterRequest(t *testing.T) {
	s := elected(t)
	s.replicate(command(5, 2), 2)
	request := []raftpb.Entry{{Data: []byte("b")}}
	s.send(msg{Type: raftpb.MsgHeartbeat, From: 1, To: 2, Term: 2, Context: []byte("a")})
	s.send(msg{Type: raftpb.MsgReadIndex, From: 2, To: 1, Entries: request})()
	s.send(msg{Type: raftpb.MsgHeartbeat, From: 1, To: 3, Term: 2, Context: []byte("c")})
	s.send(msg{Type: raftpb.MsgHeartbeatResp, From: 2, To: 1, Term: 2, Context: []byte("a")})()
	s.send(msg{Type: raftpb.MsgHeartbeatResp, From: 3, To: 1, Term: 2, Context: []byte("c")})()
	s.send(msg{Type: raftpb.MsgReadIndexResp, From: 1, To: 2, Term: 2, Index: 5, Entries: request})
	s.expect("n1 read idx=5,acks=[n1 n3]")
}

func TestUnsyncedRecordsSurviveKill(t *testing.T) {
	s := elected(t)
	s.write(2, command(4, 2), hard(3, 3, 3))
	s.restart(2)
	s.log(2, "newRaft 2 [peers: [], term: 3, commit: 3, applied: 0, lastindex: 4, lastterm: 2]")
	s.expect("n2 start term=2,last=3", "n2 append term=3", "n2 assert holds=true,name="+recoveryExact, "!n2 synced", "!n2 hard")
	s.send(msg{Type: raftpb.MsgAppResp, From: 2, To: 3, Term: 3, Index: 4})
	s.expect("n2 hard vote=n3", "n2 synced idx=4", "n2 ack")
}

func TestSnapshotEndsAtTheEntryThatReplacedALostOne(t *testing.T) {
	s := elected(t)
	synced, replacement := s.wals[1], &raftpb.Entry{Index: 5, Term: 2, Data: []byte("other")}
	s.write(1, command(5, 2), hard(2, 1, 3))
	s.wals[1] = synced
	s.restart(1)
	s.save(1, replacement, hard(2, 1, 5), &walpb.Snapshot{Index: 5, Term: 2})
	hash := s.hashOf("n1", "snap")
	s.restart(1)
	s.save(1, &walpb.Snapshot{Index: 5, Term: 2})
	s.expect("n1 start snap_idx=5", "n1 snap idx=5,ch="+hash)
}

// hashOf returns the hash in the node's first event of this kind.
func (s *script) hashOf(node, ev string) string {
	at := slices.IndexFunc(s.out, func(it Fields) bool { return it["node"] == node && it["ev"] == ev })
	return s.out[at]["ch"].(string)
}

func TestInstallNeedsItsHardState(t *testing.T) {
	s := elected(t)
	s.replicate(command(5, 2), 2)
	s.send(msg{Type: raftpb.MsgSnap, From: 1, To: 3, Term: 2, Snapshot: &raftpb.Snapshot{Metadata: raftpb.SnapshotMetadata{Index: 5, Term: 2}}})
	s.save(3, &walpb.Snapshot{Index: 5, Term: 2})
	s.restart(3)
	s.save(3, &walpb.Snapshot{Index: 5, Term: 2})
	s.write(3, command(6, 2), hard(2, 1, 5))
	s.expect("n1 snap op=send", "n3 start snap_idx=0,last=3", "!n3 snap")
	s.save(3)
	s.restart(3)
	s.expect("n3 snap op=install,idx=5", "n3 synced idx=6", "n3 start snap_idx=5,last=6")
}

func TestReplacement(t *testing.T) {
	s := elected(t)
	s.replicate(change(5, 2, raftpb.ConfChangeAddNode, 8, peerURL(3)), 2) // Rejected: the URL is taken.
	s.replicate(change(6, 2, raftpb.ConfChangeRemoveNode, 3, ""), 2)
	s.replicate(command(7, 2), 3)
	s.expect("n1 cfg idx=5,voters=[n1 n2 n3]", "n1 cfg idx=6,voters=[n1 n2]", "n1 commit idx=7,match=map[]")
	s.log(1, "1 switched to configuration voters=(1 2)")
	s.replicate(command(8, 2), 3)
	s.expect("n1 commit idx=8,match=map[n1:8 n2:6]")
	s.replicate(change(9, 2, raftpb.ConfChangeAddLearnerNode, 9, peerURL(3)), 2)
	s.wals[3] = walWriter{}
	s.restart(3)
	s.save(3, metadata(9))
	s.replicate(change(10, 2, raftpb.ConfChangeAddNode, 9, `{"isPromote":true}`), 2)
	s.expect("n1 cfg learners=[n3]", "n3 start fresh=true,term=0", "n1 cfg voters=[n1 n2 n3],learners=[]")
}

func TestAssertionsFail(t *testing.T) {
	for name, provoke := range map[string]func(*script){
		commitAnnounced:  func(s *script) { s.save(1, hard(3, 0, 3), hard(3, 0, 4)) },
		commitMonotonic:  func(s *script) { s.save(1, hard(2, 1, 2)) },
		heartbeatMatched: func(s *script) { s.send(msg{Type: raftpb.MsgHeartbeat, From: 1, To: 2, Term: 2, Commit: 3}) },
		snapshotOfEntry:  func(s *script) { s.save(1, &walpb.Snapshot{Index: 3, Term: 2}) },
		walContiguous:    func(s *script) { s.save(1, command(6, 2)) },
		identityKept: func(s *script) {
			s.wals[1] = walWriter{}
			s.restart(1)
			s.save(1, metadata(1))
		},
		oneChange: func(s *script) {
			s.save(1, change(5, 2, raftpb.ConfChangeRemoveNode, 2, ""), change(6, 2, raftpb.ConfChangeRemoveNode, 3, ""))
		},
		oneLeader: func(s *script) {
			s.save(1, hard(4, 0, 3))
			s.send(msg{Type: raftpb.MsgApp, From: 2, To: 3, Term: 3})
			s.send(msg{Type: raftpb.MsgApp, From: 1, To: 3, Term: 3})
		},
		readCurrent: func(s *script) {
			s.send(msg{Type: raftpb.MsgReadIndex, From: 2, To: 1, Entries: []raftpb.Entry{{}}})()
			s.send(msg{Type: raftpb.MsgReadIndexResp, From: 1, To: 2, Term: 2, Index: 2, Entries: []raftpb.Entry{{}}})
		},
		recoveryExact: func(s *script) {
			s.restart(1)
			s.log(1, "newRaft 1 [peers: [], term: 2, commit: 3, applied: 0, lastindex: 3, lastterm: 1]")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := elected(t)
			provoke(s)
			s.expect("n1 assert holds=false,name=" + name)
		})
	}
}

func TestPartialTraces(t *testing.T) {
	s := newScript(t, false)
	s.play(Record{Type: "log", Node: "n1", Line: `{"initial-cluster-state":"new","initial-cluster":"n1=http://127.0.0.1:2380,n2=http://127.0.0.2:2380"}`})
	s.log(2, "2 [logterm: 1, index: 2, vote: 0] cast MsgVote for 1 [logterm: 1, index: 3] at term 2")
	s.send(msg{Type: raftpb.MsgApp, From: 1, To: 2, Term: 2, Index: 3, LogTerm: 1, Commit: 4, Entries: []raftpb.Entry{*command(4, 2)}})
	s.expect("!n2 vote", "n1 leader last=3", "n1 append", "n1 commit idx=4,entry_term=2,voters=<nil>")
	s.send(msg{Type: raftpb.MsgVoteResp, From: 2, To: 1, Term: 2})
	s.play(Record{Type: "end"})
	s.expect("n2 vote last=2,cand_last_idx=3", "n1 leader granted_by=[n1 n2]", "n1 commit match=map[n1:4],voters=[n1 n2]")
	s.log(2, "9 became follower at term 0")
	s.expect("n2 fresh")
}
