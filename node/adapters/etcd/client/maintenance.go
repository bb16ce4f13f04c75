// Status, defragmentation and changes of version (docs/reference/faults.md#rolling-upgrades).

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// maintenance returns the generated gRPC stub, because the client library opens a new connection
// for each maintenance call.
func maintenance(node string) pb.MaintenanceClient {
	return pb.NewMaintenanceClient(at(node).ActiveConnection())
}

var web = http.Client{Transport: &http.Transport{}}

func getJSON(ctx context.Context, node, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at(node).Endpoints()[0]+path, nil)
	if err != nil {
		return err
	}
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

var roles = map[string]string{
	"StateLeader": "leader", "StateFollower": "follower", "StateCandidate": "candidate", "StatePreCandidate": "candidate",
}

// nodeStatus reads the Raft library's status, because that status is an atomic snapshot and the
// response of the Status RPC is not.
func nodeStatus(ctx context.Context, node string, _ struct{}) (Fields, error) {
	if os.Getenv("STATUS_RPC") == "true" {
		// The call only exercises the node, so its result is ignored. It is anonymous because
		// logging in would need a quorum.
		_, _ = maintenance(node).Status(anonymous(ctx), &pb.StatusRequest{})
	}
	var vars struct {
		Raft struct {
			RaftState             string
			Term, Commit, Applied uint64
		} `json:"raft.status"`
	}
	err := getJSON(ctx, node, "/debug/vars", &vars)
	raft := vars.Raft
	if err == nil && raft.Term == 0 {
		err = errors.New("Raft is not running")
	}
	return Fields{"role": roles[raft.RaftState], "term": raft.Term, "commit": raft.Commit, "applied": raft.Applied}, err
}

func defragment(ctx context.Context, node string, _ struct{}) (Fields, error) {
	return nil, errorOf(maintenance(node).Defragment(As(ctx, Operator), &pb.DefragmentRequest{}))
}

type versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
	Storage string
}

func versionsOf(ctx context.Context, node string) (found versions, err error) {
	err = getJSON(ctx, node, "/version", &found)
	return found, err
}

var versionPattern = regexp.MustCompile(`3\.(\d+)`)

// minor returns the minor number of a version, or of the binary at a path; 0 if it has none.
func minor(version string) (number int) {
	if strings.Contains(version, "/") {
		output, _ := exec.Command(version, "--version").Output()
		version = string(output)
	}
	if found := versionPattern.FindStringSubmatch(version); found != nil {
		number, _ = strconv.Atoi(found[1])
	}
	return number
}

func enableDowngrade(ctx context.Context, via string, target int) error {
	request := &pb.DowngradeRequest{Action: pb.DowngradeRequest_ENABLE, Version: fmt.Sprint("3.", target)}
	return errorOf(maintenance(via).Downgrade(ctx, request))
}

type upgradeRequest struct {
	From, To string
	Nodes    []string
}

func prepareUpgrade(ctx context.Context, via string, r upgradeRequest) (Fields, error) {
	source, target := minor(r.From), minor(r.To)
	if source == 0 || target == 0 {
		return nil, fmt.Errorf("no version in %q or %q", r.From, r.To)
	}
	if target == source {
		return nil, nil
	}
	current, err := versionsOf(ctx, via)
	switch {
	case err != nil:
		return nil, err
	case target > source && minor(current.Cluster) != source:
		return nil, errors.New("the cluster has not settled on its version")
	case target > source:
		return nil, nil
	}
	status, err := maintenance(via).Status(ctx, &pb.StatusRequest{})
	if err == nil && !status.DowngradeInfo.GetEnabled() {
		err = enableDowngrade(ctx, via, target)
	}
	if err != nil {
		return nil, err
	}
	for _, node := range r.Nodes {
		if found, err := versionsOf(ctx, node); err != nil || minor(found.Storage) != target {
			return nil, fmt.Errorf("the storage of %s is not downgraded yet", node)
		}
	}
	return nil, nil
}

// Whether the action `downgrade` has ever requested a downgrade.
var mayBeDowngrading bool

// toggleDowngrade enables a downgrade, which migrates each node's storage, or cancels it.
func toggleDowngrade(ctx context.Context, via string, _ struct{}) (Fields, error) {
	// The Status RPC can panic on a removed member. Listing the members first fails on such a
	// member.
	if _, err := listMembers(ctx, via); err != nil {
		return nil, err
	}
	if isCancelled, err := cancelDowngrade(ctx, via); isCancelled || err != nil {
		return nil, err
	}
	current, err := versionsOf(ctx, via)
	if err != nil {
		return nil, err
	}
	mayBeDowngrading = true
	return nil, enableDowngrade(ctx, via, minor(current.Server)-1)
}

// cancelDowngrade cancels a downgrade that toggleDowngrade enabled, and reports whether there was
// one.
func cancelDowngrade(ctx context.Context, via string) (bool, error) {
	if !mayBeDowngrading {
		return false, nil
	}
	status, err := maintenance(via).Status(ctx, &pb.StatusRequest{})
	if err != nil || !status.DowngradeInfo.GetEnabled() {
		return false, err
	}
	return true, errorOf(maintenance(via).Downgrade(ctx, &pb.DowngradeRequest{Action: pb.DowngradeRequest_CANCEL}))
}
