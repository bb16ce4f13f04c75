package main

import (
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
)

// Messages of etcd's log. The `logs` key of system.toml must select them.
var (
	becameLine   = regexp.MustCompile(`^(\w+) became ([a-z-]+) at term (\d+)`)
	castLine     = regexp.MustCompile(`^(\w+) \[logterm: (\d+), index: (\d+), vote: \w+\] cast MsgVote for (\w+) \[logterm: (\d+), index: (\d+)\] at term (\d+)`)
	conflictLine = regexp.MustCompile(`^found conflict at index (\d+)`)
	newRaftLine  = regexp.MustCompile(`^newRaft \w+ \[peers: .*, term: (\d+), commit: \d+, applied: \d+, lastindex: (\d+), lastterm: (\d+)\]`)
	restoredLine = regexp.MustCompile(`^\w+ \[commit: \d+\] restored snapshot \[index: (\d+), term: (\d+)\]`)
	switchedLine = regexp.MustCompile(`^\w+ switched to configuration voters=\(([\d ]*)\)(?: learners=\(([\d ]*)\))?`)
)

// logLine holds the fields of etcd's JSON log that the decoder uses.
type logLine struct {
	Msg            string `json:"msg"`
	SnapshotIndex  uint64 `json:"snapshot-index"`
	MaxLearners    int    `json:"max-learners"`
	InitialCluster string `json:"initial-cluster"`
	ClusterState   string `json:"initial-cluster-state"`
}

// parseLogLine returns no fields for a line that is not JSON, such as one torn by a kill.
func parseLogLine(text string) (line logLine) {
	if json.Unmarshal([]byte(text), &line) != nil {
		return logLine{}
	}
	return line
}

// decimal and hexadecimal parse groups of the patterns above.
func decimal(digits string) uint64 {
	value, _ := strconv.ParseUint(digits, 10, 64)
	return value
}

func hexadecimal(digits string) uint64 {
	value, _ := strconv.ParseUint(digits, 16, 64)
	return value
}

func decimals(list string) (values []uint64) {
	for _, digits := range strings.Fields(list) {
		values = append(values, decimal(digits))
	}
	return values
}
