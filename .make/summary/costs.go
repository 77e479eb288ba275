package summary

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

// The program that starts a test binary prints these two lines before and after it, for Costs.
const (
	StartedFormat = "cost: process %d\n"
	EndedFormat   = "cost: %f s\n"
)

// dearest is the number of tests that Print lists.
const dearest = 20

// Costs finds out where the CPU time of a run goes. That of a package is exact, and includes the processes that its tests
// start. That of a test is an estimate, and only Linux gives one: a process counts for the test in whose temporary folder it
// works, and the rest is divided among the tests that run at the time. Its methods may be called concurrently.
type Costs struct {
	mu       sync.Mutex
	running  map[string]*testBinary // by import path
	packages map[string]float64     // seconds
	tests    map[testID]float64     // seconds, by top-level test
}

// testBinary is the process of a package's tests.
type testBinary struct {
	pid      int
	tests    map[string]bool // the unfinished tests and subtests: true unless one is paused
	seen     float64         // the CPU time of the process and all its descendants at the last sample
	children map[int]float64 // the same for each child
}

// NewCosts returns costs that are still empty.
func NewCosts() *Costs {
	return &Costs{running: map[string]*testBinary{}, packages: map[string]float64{}, tests: map[testID]float64{}}
}

// take follows an event. It reports whether the event is only meant for Costs.
func (c *Costs) take(e event) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	var pid int
	var seconds float64
	if _, err := fmt.Sscanf(e.Output, StartedFormat, &pid); err == nil {
		c.running[e.Package] = &testBinary{pid: pid, tests: map[string]bool{}, children: map[int]float64{}}
		return true
	}
	if _, err := fmt.Sscanf(e.Output, EndedFormat, &seconds); err == nil {
		c.packages[e.Package] += seconds
		delete(c.running, e.Package)
		return true
	}
	if b := c.running[e.Package]; b != nil && e.Test != "" {
		switch e.Action {
		case "run", "cont", "pause":
			b.tests[e.Test] = e.Action != "pause"
		case Pass, Fail, Skip:
			delete(b.tests, e.Test)
		}
	}
	return false
}

// Watch samples the processes until stop is called.
func (c *Costs) Watch() (stop func()) {
	done := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			select {
			case <-time.After(400 * time.Millisecond):
				c.sample(readProcesses())
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		watching.Wait()
	}
}

// sample gives the CPU time since the last sample to the tests.
func (c *Costs) sample(all processes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for pkg, b := range c.running {
		working := b.working()
		total := max(all.total(b.pid), b.seen)
		rest := total - b.seen
		b.seen = total
		for _, child := range all.children[b.pid] {
			used := max(all.total(child)-b.children[child], 0)
			b.children[child] += used
			if test := owner(all.place(child), working); test != "" {
				c.tests[testID{pkg, test}] += used
				rest -= used
			}
		}
		for _, test := range working {
			c.tests[testID{pkg, test}] += rest / float64(len(working))
		}
	}
}

// working returns the top-level test of each test or subtest that neither is paused nor waits for subtests.
func (b *testBinary) working() (tests []string) {
	parents := map[string]bool{}
	for name := range b.tests {
		parents[path.Dir(name)] = true
	}
	for name, runs := range b.tests {
		if runs && !parents[name] {
			top, _, _ := strings.Cut(name, "/")
			tests = append(tests, top)
		}
	}
	return tests
}

// owner returns the test whose temporary folder a text names, or "". The name of such a folder begins with that of its test.
func owner(place string, tests []string) (longest string) {
	for _, test := range tests {
		if len(test) > len(longest) && strings.Contains(place, "/"+test) {
			longest = test
		}
	}
	return longest
}

// Print lists the packages and the dearest tests. total is the CPU time of the go commands with all that they have started.
// folder shortens an import path.
func (c *Costs) Print(out io.Writer, total time.Duration, folder func(string) string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(out, "\nCPU time of each package, %.0f s in all:\n", total.Seconds())
	building := total.Seconds()
	for _, pkg := range dearestFirst(c.packages) {
		fmt.Fprintf(out, "%8.1f s  %s\n", c.packages[pkg], folder(pkg))
		building -= c.packages[pkg]
	}
	fmt.Fprintf(out, "%8.1f s  compiling and linking the tests\n", building)
	tests := dearestFirst(c.tests)
	if len(tests) > 0 {
		fmt.Fprintln(out, "\nCPU time of the dearest tests, estimated:")
	}
	for _, id := range tests[:min(len(tests), dearest)] {
		fmt.Fprintf(out, "%8.1f s  %s %s\n", c.tests[id], folder(id.pkg), id.test)
	}
}

// Of returns the estimate for a top-level test, in seconds.
func (c *Costs) Of(pkg, test string) float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tests[testID{pkg, test}]
}

func dearestFirst[K comparable](seconds map[K]float64) []K {
	return slices.SortedFunc(maps.Keys(seconds), func(a, b K) int { return cmp.Compare(seconds[b], seconds[a]) })
}
