// Judges histories with Porcupine, for comparison with this project's checker.
//
//	porcupine judge FILE SECONDS [MODEL [INIT]]
//	    Prints operations, verdict, seconds of the check alone, peak memory in
//	    KiB and memory before the check in KiB, separated by tabs.
//	porcupine agree SECONDS
//	    Takes many histories from standard input, each behind a line that says
//	    its model, initial state and the other checker's verdict. Stops at the
//	    first difference and prints that history.
//	porcupine measure FILE COMMAND...
//	    Runs a command and writes its exit code, user and system seconds, elapsed
//	    seconds and peak memory in KiB to a file, separated by tabs.
//
// As in Porcupine's own tests, an indeterminate operation returns after all
// others and accepts any result. A failed cas without an observation is
// omitted.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

func main() {
	arguments := os.Args[1:]
	switch {
	case len(arguments) >= 3 && len(arguments) <= 5 && arguments[0] == "judge":
		kind, init := "cas-register", ""
		if len(arguments) > 3 {
			kind = arguments[3]
		}
		if len(arguments) > 4 {
			init = arguments[4]
		}
		judge(arguments[1], seconds(arguments[2]), kind, init)
	case len(arguments) == 2 && arguments[0] == "agree":
		agree(seconds(arguments[1]))
	case len(arguments) >= 3 && arguments[0] == "measure":
		measure(arguments[1], arguments[2:])
	default:
		fail(fmt.Errorf(
			"usage: porcupine judge FILE SECONDS [MODEL [INIT]] | agree SECONDS | measure FILE COMMAND..."))
	}
}

func judge(path string, limit time.Duration, kind, init string) {
	file, err := os.Open(path)
	if err != nil {
		fail(err)
	}
	defer file.Close()
	known := newValues()
	model := modelOf(kind, init, known)
	operations := read(file, kind, known)
	before := memory("VmRSS:")
	verdict, took := timed(model, operations, limit)
	fmt.Printf("%d\t%s\t%.6f\t%s\t%s\n", len(operations), verdict, took, memory("VmHWM:"), before)
}

// timed reports the faster of Porcupine's two interfaces, operations and
// events. Events are tried only if operations were quick, since both decide the
// same histories.
func timed(model porcupine.Model, operations []porcupine.Operation, limit time.Duration) (string, float64) {
	watch := start()
	result := porcupine.CheckOperationsTimeout(model, operations, limit)
	took := watch.elapsed()
	if result != porcupine.Unknown && took < limit/10 {
		model.PartitionEvent = eventsByKey(model.Partition != nil)
		history := events(operations)
		watch = start()
		again := porcupine.CheckEventsTimeout(model, history, limit)
		if again != result {
			fail(fmt.Errorf("porcupine says %s of operations, %s of events", result, again))
		}
		took = min(took, watch.elapsed())
	}
	return word(result), took.Seconds()
}

// stopwatch matches the one in examples/peers.
type stopwatch struct {
	begun  time.Time
	worked time.Duration
}

func start() stopwatch { return stopwatch{time.Now(), worked()} }

// elapsed is the lesser of wall-clock time and the CPU time of all threads,
// which excludes waiting for a CPU.
func (s stopwatch) elapsed() time.Duration {
	return min(time.Since(s.begun), worked()-s.worked)
}

func worked() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		fail(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// events converts operations to calls and returns in time order.
func events(operations []porcupine.Operation) []porcupine.Event {
	last := int64(0)
	for _, operation := range operations {
		last = max(last, operation.Return)
	}
	began := make([]int, last+2)
	ended := make([]int, last+2)
	for index, operation := range operations {
		began[operation.Call] = index + 1
		if operation.Return < last {
			ended[operation.Return] = index + 1
		}
	}
	history := make([]porcupine.Event, 0, 2*len(operations))
	for at := range began {
		if index := began[at] - 1; index >= 0 {
			history = append(history, porcupine.Event{
				Kind: porcupine.CallEvent, Value: operations[index].Input, Id: index,
			})
		}
		if index := ended[at] - 1; index >= 0 {
			history = append(history, porcupine.Event{
				Kind: porcupine.ReturnEvent, Value: operations[index].Output, Id: index,
			})
		}
	}
	for index, operation := range operations {
		if operation.Return == last {
			history = append(history, porcupine.Event{
				Kind: porcupine.ReturnEvent, Value: operation.Output, Id: index,
			})
		}
	}
	return history
}

func eventsByKey(split bool) func([]porcupine.Event) [][]porcupine.Event {
	if !split {
		return nil
	}
	return func(history []porcupine.Event) [][]porcupine.Event {
		places, keys := map[value]int{}, map[int]int{}
		var parts [][]porcupine.Event
		for _, event := range history {
			if event.Kind == porcupine.CallEvent {
				key := event.Value.(input).key
				place, known := places[key]
				if !known {
					place = len(parts)
					places[key] = place
					parts = append(parts, nil)
				}
				keys[event.Id] = place
			}
			parts[keys[event.Id]] = append(parts[keys[event.Id]], event)
		}
		return parts
	}
}

// header precedes each history in the input of agree.
type header struct {
	History uint64          `json:"history"`
	Model   string          `json:"model"`
	Init    json.RawMessage `json:"init"`
	Verdict string          `json:"verdict"`
}

func agree(limit time.Duration) {
	counts := map[string]int{}
	var now *header
	var shown []string
	var reader *reader
	var model porcupine.Model
	conclude := func() {
		if now == nil {
			return
		}
		result := word(porcupine.CheckOperationsTimeout(model, reader.finish(), limit))
		if result == "unknown" || now.Verdict == "unknown" {
			counts["undecided by one"]++
			return
		}
		counts[result]++
		if result != now.Verdict {
			fmt.Printf("porcupine says %s, the other says %s of history %d (%s, from %s):\n%s\n",
				result, now.Verdict, now.History, now.Model, now.Init, strings.Join(shown, "\n"))
			os.Exit(1)
		}
	}
	scanner := lines(os.Stdin)
	for scanner.Scan() {
		line := scanner.Text()
		if !strings.HasPrefix(line, `{"history":`) {
			if now == nil {
				fail(fmt.Errorf("an event before the first header: %s", line))
			}
			reader.push([]byte(line))
			shown = append(shown, line)
			continue
		}
		conclude()
		now, shown = &header{}, nil
		if err := json.Unmarshal([]byte(line), now); err != nil {
			fail(err)
		}
		init := string(now.Init)
		if init == "null" {
			init = ""
		}
		known := newValues()
		model = modelOf(now.Model, init, known)
		reader = newReader(now.Model, known)
	}
	if err := scanner.Err(); err != nil {
		fail(err)
	}
	conclude()
	if now == nil {
		fail(fmt.Errorf("there was no history"))
	}
	fmt.Printf("%s: %d valid, %d invalid, %d undecided by one; no difference\n",
		now.Model, counts["valid"], counts["invalid"], counts["undecided by one"])
}

func measure(path string, command []string) {
	child := exec.Command(command[0], command[1:]...)
	child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
	begun := time.Now()
	err := child.Run()
	elapsed := time.Since(begun).Seconds()
	if child.ProcessState == nil {
		fail(err)
	}
	usage := child.ProcessState.SysUsage().(*syscall.Rusage)
	cpu := child.ProcessState.UserTime() + child.ProcessState.SystemTime()
	line := fmt.Sprintf("%d\t%.6f\t%.6f\t%d\n",
		child.ProcessState.ExitCode(), cpu.Seconds(), elapsed, usage.Maxrss)
	if err := os.WriteFile(path, []byte(line), 0o644); err != nil {
		fail(err)
	}
}

func word(result porcupine.CheckResult) string {
	switch result {
	case porcupine.Ok:
		return "valid"
	case porcupine.Illegal:
		return "invalid"
	default:
		return "unknown"
	}
}

func seconds(text string) time.Duration {
	number, err := strconv.ParseFloat(text, 64)
	if err != nil || number <= 0 {
		fail(fmt.Errorf("%s is no number of seconds", text))
	}
	return time.Duration(number * float64(time.Second))
}

func memory(field string) string {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return "0"
	}
	for _, line := range strings.Split(string(status), "\n") {
		if strings.HasPrefix(line, field) {
			return strings.Fields(line)[1]
		}
	}
	return "0"
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "error:", err)
	os.Exit(2)
}
