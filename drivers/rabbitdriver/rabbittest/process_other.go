//go:build !unix

package rabbittest

import "os/exec"

func ownGroup(*exec.Cmd) {}

func killNow(cmd *exec.Cmd) error { return cmd.Process.Kill() }

// This system has no signal for an orderly end, so the node is killed.
func killOrderly(cmd *exec.Cmd) error { return cmd.Process.Kill() }

// This system cannot suspend a process, so the node is killed.
func suspend(cmd *exec.Cmd) error { return cmd.Process.Kill() }
