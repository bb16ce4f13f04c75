// Prints draws of Go's runtime, and panics unless they vary as the real ones do.
// With an argument, another function draws and allocates in between.
package main

import (
	"math/rand/v2"
	"os"
	"time"
)

var sink any

//go:noinline
func noise() {
	labels := map[uint64][]byte{rand.Uint64(): make([]byte, 300)}
	for _, it := range labels {
		sink = it
	}
}

func main() {
	keys := map[int]bool{0: true, 1: true, 2: true, 3: true}
	ready := make(chan bool)
	close(ready)

	ids := map[uint64]bool{}
	for range 3 {
		var firsts [4]int
		var cases [2]int
		for range 1000 {
			if len(os.Args) > 1 {
				noise()
			}

			for key := range keys {
				firsts[key]++
				break
			}
			select {
			case <-ready:
				cases[0]++
			case <-ready:
				cases[1]++
			}
			ids[rand.Uint64()] = true
		}
		if min(firsts[0], firsts[1], firsts[2], firsts[3]) < 60 || min(cases[0], cases[1]) < 400 {
			panic("a choice is biased")
		}

		start := time.Now()
		time.Sleep(3 * time.Millisecond)
		println(firsts[0], cases[0], rand.Uint64(), time.Since(start) >= 3*time.Millisecond)
	}
	println(len(ids), "ids")
}
