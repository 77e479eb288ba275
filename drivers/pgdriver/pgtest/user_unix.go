//go:build unix

package pgtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

// other returns the user that runs the server if the tests run as root. PostgreSQL refuses to run as root.
func other() (uid, gid int, err error) {
	for _, name := range []string{"postgres", "nobody"} {
		u, e := user.Lookup(name)
		if e != nil {
			err = errors.Join(err, e)
			continue
		}
		uid, e1 := strconv.Atoi(u.Uid)
		gid, e2 := strconv.Atoi(u.Gid)
		if e := errors.Join(e1, e2); e == nil {
			return uid, gid, nil
		}
	}
	return 0, 0, err
}

// own makes that user the owner of a directory.
func own(dir string) error {
	if os.Getuid() != 0 {
		return nil
	}
	uid, gid, err := other()
	if err != nil {
		return err
	}
	return os.Chown(dir, uid, gid)
}

// asOther makes that user run a command.
func asOther(cmd *exec.Cmd) {
	if os.Getuid() != 0 {
		return
	}
	if uid, gid, err := other(); err == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	}
}

// children returns a process's child processes. Systems without /proc, such as macOS, have pgrep.
func children(pid int) []int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	if err != nil && runtime.GOOS != "linux" {
		b, _ = exec.Command("pgrep", "-P", strconv.Itoa(pid)).Output() // it fails if there are none
	}
	var pids []int
	for _, f := range strings.Fields(string(b)) {
		if n, err := strconv.Atoi(f); err == nil {
			pids = append(pids, n)
		}
	}
	return pids
}

func kill(pid int) { _ = syscall.Kill(pid, syscall.SIGKILL) } // it may have ended already

// alive reports whether a process is running. A zombie is not.
func alive(pid int) bool { return syscall.Kill(pid, 0) == nil && state(pid) != "Z" }

// suspend stops a process, and waits until the signal has taken effect.
func suspend(pid int) {
	_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended already
	while(func() bool { return strings.ContainsAny(state(pid), "RSD") })
}

// state returns the letter that the system has for a process, or "".
func state(pid int) string {
	if runtime.GOOS != "linux" {
		b, _ := exec.Command("ps", "-o", "state=", "-p", strconv.Itoa(pid)).Output() // it fails if there is no such process
		letters := strings.TrimSpace(string(b))
		return letters[:min(1, len(letters))]
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	letter, _, _ := strings.Cut(rest, " ")
	return letter
}
