//go:build !unix

package pgtest

import (
	"os"
	"os/exec"
)

func own(string) error { return nil }

func asOther(*exec.Cmd) {}

// children returns nothing: child processes end when the server is gone.
func children(int) []int { return nil }

func kill(pid int) {
	if p, err := os.FindProcess(pid); err == nil {
		_ = p.Kill() // it may have ended already
	}
}

func alive(int) bool { return false }

// This system cannot suspend a process, so it is killed.
func suspend(pid int) { kill(pid) }
