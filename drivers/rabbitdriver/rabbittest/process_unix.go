//go:build unix

package rabbittest

import (
	"os/exec"
	"syscall"
)

// ownGroup starts the node in its own process group, so that it can be ended as a whole: the script runs the Erlang
// machine as a child.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func killNow(cmd *exec.Cmd) error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

// killOrderly sends a TERM, which the script passes on before it waits.
func killOrderly(cmd *exec.Cmd) error { return cmd.Process.Signal(syscall.SIGTERM) }

func suspend(cmd *exec.Cmd) error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGSTOP) }
