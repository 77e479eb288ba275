package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// adoptOrphans makes this process the parent of each descendant that loses its own. Some servers leave the tests' process group.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) } // without it, the group still ends

// killOrphans ends the children of this process, and then theirs, which it inherits.
func killOrphans() {
	for again := true; again; {
		again = false
		folders, _ := os.ReadDir("/proc")
		for _, folder := range folders {
			pid, _ := strconv.Atoi(folder.Name())
			stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // it may be no process, or have ended
			// The state and the parent follow the program's name.
			fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
			if len(fields) > 1 && fields[1] == strconv.Itoa(os.Getpid()) && syscall.Kill(pid, syscall.SIGKILL) == nil {
				_, _ = syscall.Wait4(pid, nil, 0, nil) // after an error, the next round finds it again
				again = true
			}
		}
	}
}
