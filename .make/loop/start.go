package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/guesthand/guesthand/.make/summary"
)

// go test gives all packages the same flags. So it starts each test binary through this program, with -exec. That adds the
// package's own selection, and measures the binary's CPU time.

// startWord is the first argument of such a start. The file of a plan and the test binary's command line follow.
const startWord = "start-test-binary"

// plan says how to start test binaries.
type plan struct {
	Selections map[string]selection // by the package's absolute folder, without symbolic links
	Costs      bool
}

// writePlan writes the plan for some packages into a folder. It returns the command line to put in front of their binaries.
func writePlan(folder string, group []chosenPackage, costs bool) ([]string, error) {
	p := plan{Selections: map[string]selection{}, Costs: costs}
	for _, c := range group {
		dir, err := filepath.EvalSymlinks(c.Dir)
		if err != nil {
			return nil, err
		}
		p.Selections[dir] = c.selection
	}
	file := filepath.Join(folder, "plan.json")
	text, encodeErr := json.Marshal(p)
	self, err := os.Executable()
	return []string{self, startWord, file}, errors.Join(err, encodeErr, os.WriteFile(file, text, 0o600))
}

// startBinary runs a test binary, and returns its exit status.
func startBinary(args []string) int {
	status, err := runPlanned(args[0], args[1:])
	if err != nil {
		fmt.Println("start the tests:", err)
		return 1
	}
	return status
}

func runPlanned(file string, args []string) (status int, err error) {
	var p plan
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	if err := json.Unmarshal(text, &p); err != nil {
		return 0, err
	}
	dir, err := syscall.Getwd()
	if err != nil {
		return 0, err
	}
	s, ok := p.Selections[dir]
	if !ok {
		return 0, fmt.Errorf("the plan lacks %s", dir)
	}
	c := exec.Command(args[0], append(s.flags(), args[1:]...)...)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool { return variable == lessCollecting })
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT) // go test asks a binary that hangs for its stacks
	if err := c.Start(); err != nil {
		return 0, err
	}
	go func() {
		for s := range signals {
			_ = c.Process.Signal(s) // it may have ended
		}
	}()
	if p.Costs {
		fmt.Printf(summary.StartedFormat, c.Process.Pid)
	}
	err = c.Wait()
	if p.Costs && c.ProcessState != nil {
		fmt.Printf(summary.EndedFormat, cpuTime(c.ProcessState).Seconds())
	}
	if c.ProcessState != nil && c.ProcessState.Exited() {
		return c.ProcessState.ExitCode(), nil
	}
	return 0, err
}

func (s selection) flags() (flags []string) {
	if s.Run != "" {
		flags = append(flags, "-test.run="+s.Run)
	}
	if s.Skip != "" {
		flags = append(flags, "-test.skip="+s.Skip)
	}
	return flags
}
