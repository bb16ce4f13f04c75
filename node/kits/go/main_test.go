package main

import (
	"cmp"
	"os"
	"os/exec"
	"testing"
)

// TestFaults runs 100 seeds in lockstep. After a violation, the output ends with the replay command.
// Use -count=1: the test cache does not track the inputs of a subprocess.
func TestFaults(t *testing.T) {
	whitewater := cmp.Or(os.Getenv("WHITEWATER"), "whitewater")
	output, err := exec.CommandContext(t.Context(), whitewater, "run", "--system", "system.toml",
		"--mode", "lockstep", "--seed", "1..101", "--until", "violation").CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", whitewater, err, output)
	}
}
