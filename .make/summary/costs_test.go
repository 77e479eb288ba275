package summary

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestCosts(t *testing.T) {
	c := NewCosts()
	send := func(action, test string) { c.take(event{Action: action, Package: "p", Test: test}) }
	c.take(event{Action: "output", Package: "p", Output: fmt.Sprintf(StartedFormat, 1)})
	for _, test := range []string{"TestHost", "TestHostAgain", "TestHostAgain/sub", "TestPaused"} {
		send("run", test)
	}
	send("pause", "TestPaused")
	// The binary has used 2 s. Its child works in the folder of TestHostAgain, and has used 3 s with its own child.
	place := func(int) string { return "/tmp/TestHostAgainsub123/001" }
	c.sample(processes{map[int]float64{1: 2, 2: 1, 3: 2}, map[int][]int{1: {2}, 2: {3}}, place})
	send(Pass, "TestHost")
	// The child has ended after one more second.
	c.sample(processes{map[int]float64{1: 6}, nil, place})
	c.take(event{Action: "output", Package: "p", Output: fmt.Sprintf(EndedFormat, 6.5)})

	var out strings.Builder
	c.Print(&out, 10*time.Second, strings.ToUpper)
	want := `
CPU time of each package, 10 s in all:
     6.5 s  P
     3.5 s  compiling and linking the tests

CPU time of the dearest tests, estimated:
     5.0 s  P TestHostAgain
     1.0 s  P TestHost
`
	if out.String() != want {
		t.Errorf("Print() wrote %s, want %s", &out, want)
	}
}

func TestReadProcesses(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("does not apply: it reads /proc")
	}
	for end := time.Now().Add(time.Minute); readProcesses().total(os.Getpid()) == 0; {
		if time.Now().After(end) {
			t.Fatal("this process has computed for a minute, and still has no CPU time")
		}
	}
	all := readProcesses()
	if !slices.Contains(all.children[os.Getppid()], os.Getpid()) || !strings.Contains(all.place(os.Getpid()), os.Args[0]) {
		t.Errorf("the parent has the children %v, and this process the place %q; want it among them, with its arguments",
			all.children[os.Getppid()], all.place(os.Getpid()))
	}
}
