//go:build unix

package sitetest

import "syscall"

const suspend, goOn = syscall.SIGSTOP, syscall.SIGCONT
