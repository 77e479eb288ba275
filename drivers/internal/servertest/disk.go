package servertest

import (
	"bufio"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// SmallDisk returns a directory on a file system of that size, which exists until the test ends. prepare may choose
// the user that owns it. The test is skipped where a user cannot have mounts of their own.
//
// The file system is mounted in the private namespace of a process that only waits. Others reach it through /proc.
func SmallDisk(t testing.TB, bytes int, prepare func(*exec.Cmd)) string {
	t.Helper()
	c := exec.Command("unshare", "--user", "--map-root-user", "--mount", "sh", "-c",
		fmt.Sprintf("mount -t tmpfs -o size=%d,mode=700 none /tmp && echo mounted && exec cat", bytes))
	var said strings.Builder
	c.Dir, c.Stderr = "/", &said
	prepare(c)
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Skipf("no small disk without unshare: %v", err)
	}
	if !bufio.NewScanner(out).Scan() {
		err := c.Wait()
		t.Skipf("no small disk without user namespaces: %v: %s", err, said.String())
	}
	t.Cleanup(func() {
		if err := errors.Join(in.Close(), c.Wait()); err != nil {
			t.Errorf("remove the small disk: %v", err)
		}
	})
	return fmt.Sprintf("/proc/%d/root/tmp", c.Process.Pid)
}
