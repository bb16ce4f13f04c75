package solution

import "testing"

func TestOnlyAPlainGrantIsAgreement(t *testing.T) {
	type common struct{ Success bool }
	for reply, agrees := range map[any]bool{
		struct{ VoteGranted bool }{true}:                      true,
		struct{ VoteGranted bool }{false}:                     false,
		struct{ common }{common{true}}:                        true,
		struct{ VoteGranted, IsPreVote bool }{true, false}:    true,
		struct{ Success, VoteGranted bool }{true, false}:      false,
		struct{ VoteRejected bool }{true}:                     false,
		struct{ AlreadyVoted, VoteGranted bool }{true, false}: false,
	} {
		if Summarize(reply).Agrees() != agrees {
			t.Errorf("%+v", reply)
		}
	}
}

func TestAPreVoteHasNoTerm(t *testing.T) {
	type args struct {
		CandidateTerm, LastLogTerm int
		PreVote                    bool
	}
	if term, isKnown := Ballot("Raft.RequestVote", &args{5, 3, false}); !isKnown || term != 5 {
		t.Errorf("a vote has the term %d, %v", term, isKnown)
	}
	if _, isKnown := Ballot("Raft.RequestVote", &args{5, 3, true}); isKnown {
		t.Error("a pre-vote counts as a vote")
	}
}
