// Command builder links a solution to the adapter, and finds its layout. It only reads the solution.
//
//	builder ADAPTER ROOT PACKAGE OUT WHITEWATER
//
// ROOT is the directory of the solution's go.mod, or else the parent of its Raft PACKAGE. The results
// are OUT/node and OUT/layout.json. The file $WHITEWATER_DEPFILE gets the paths of all inputs.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"whitewater.lab/layout"
)

const (
	// A bug that needs bad luck can spoil an experiment, so a solution gets several.
	experiments = 3
	// An experiment takes about a second under the tracer, unless a busy loop stops virtual time, and 20
	// seconds without it.
	tracedLimit     = 20 * time.Second
	experimentLimit = 60 * time.Second
	// The exit code of `whitewater exec` at its --wall-limit.
	wallLimitReached = 3
)

func main() {
	adapter, root, raft, out, whitewater := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	node, module := filepath.Join(out, "node"), filepath.Join(out, "source")

	// The course's tests need packages from the network, and are often broken by edits. So they are left
	// out, unless the solution uses one of their declarations.
	compile := func(withTests bool) (string, error) {
		copySolution(adapter, root, raft, module, withTests)
		// Without optimisation, gdb shows all of the solution's lines and variables.
		build := exec.Command("go", "build", "-mod=mod", "-buildvcs=false", "-gcflags="+moduleName+"/...=-N -l",
			"-ldflags=-X "+adapterName+"/hooks.directories="+subdirectories(raft), "-o", node, "./"+mainPackage)
		build.Dir = module
		output, err := build.CombinedOutput()
		return absolutePaths(string(output), module), err
	}
	if errors, err := compile(false); err != nil {
		if !strings.Contains(errors, "undefined") {
			fail(errors)
		}
		if _, err := compile(true); err != nil {
			fail(errors)
		}
	}

	addDependencies(module, adapter)
	writeInputs(os.Getenv("WHITEWATER_DEPFILE"))
	write(filepath.Join(out, "layout.json"), string(must(json.MarshalIndent(findLayout(node, whitewater), "", " "))))
}

// findLayout uses the tracer if it can, because the experiment is then quick and deterministic.
func findLayout(node, whitewater string) layout.Layout {
	isTraced, spins := exec.Command(whitewater, "exec", "--", "true").Run() == nil, false
	best := layout.Unknown()
	for seed := 1; seed <= experiments && !best.IsComplete; seed++ {
		words := []string{node, "experiment"}
		if isTraced {
			words = append([]string{whitewater, "exec", "--max-stall", "0s", "--wall-limit", tracedLimit.String(), "--seed", strconv.Itoa(seed), "--"}, words...)
		}

		found, exitCode := experiment(words, filepath.Join(filepath.Dir(node), "experiment"))
		if found.Stage >= best.Stage {
			best = found
		}
		if isTraced && exitCode == wallLimitReached {
			isTraced, spins = false, true
		}
	}
	best.IsTraced, best.Spins = isTraced, spins
	return best
}

// experiment returns the last layout that the node has printed before it ended, crashed or hung.
func experiment(words []string, scratch string) (found layout.Layout, exitCode int) {
	// Some solutions write logs to their working directory.
	check(os.MkdirAll(scratch, 0o755))
	defer os.RemoveAll(scratch)

	limit, cancel := context.WithTimeout(context.Background(), experimentLimit)
	defer cancel()
	command := exec.CommandContext(limit, words[0], words[1:]...)
	command.Dir, command.Env = scratch, append(os.Environ(), "GOMAXPROCS=1")
	output, _ := command.Output()

	found = layout.Unknown()
	for _, line := range bytes.Split(output, []byte("\n")) {
		if next := (layout.Layout{}); json.Unmarshal(line, &next) == nil && next.Stage > 0 {
			found = next
		}
	}
	return found, command.ProcessState.ExitCode()
}

// subdirectories lists the plain names of those of the package, in which its tests may write logs.
func subdirectories(directory string) string {
	var names []string
	for _, entry := range must(os.ReadDir(directory)) {
		if entry.IsDir() && regexp.MustCompile(`^[\w-]+$`).MatchString(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	return strings.Join(names, ",")
}

// absolutePaths undoes the go command's shortening of paths, which it makes relative to the copy.
func absolutePaths(output, directory string) string {
	var lines []string
	for _, line := range strings.Split(strings.TrimSpace(output), "\n") {
		if path, rest, isError := strings.Cut(line, ".go:"); isError && strings.HasPrefix(path, "../") {
			line = filepath.Join(directory, path) + ".go:" + rest
		}
		if !strings.HasPrefix(line, "# ") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}

func write(path, text string) {
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	check(os.WriteFile(path, []byte(text), 0o644))
}

func fail(message any) {
	fmt.Fprintln(os.Stderr, message)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
