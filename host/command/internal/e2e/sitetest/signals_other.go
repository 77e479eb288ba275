//go:build !unix

package sitetest

import "syscall"

// This system cannot suspend a process, so no signal has these numbers.
const suspend, goOn = syscall.Signal(-1), syscall.Signal(-2)
