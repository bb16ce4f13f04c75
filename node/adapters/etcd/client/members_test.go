package main

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestALearnerAwaitsItsJoinEvenIfItIsListedAsAVoter(t *testing.T) {
	member := &pb.Member{ID: 77}
	if awaitsJoin(member) {
		t.Error("a founder never joins")
	}

	stateOf(member).wasLearner = true
	if !awaitsJoin(member) {
		t.Error("the learner has not announced itself")
	}

	member.Name = "n3"
	if awaitsJoin(member) {
		t.Error("the learner has joined")
	}
}
