package pgtest

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestKillLeavesNoSharedMemory(t *testing.T) {
	s := Start(t)
	creator := strconv.Itoa(s.cmd.Process.Pid)
	segments := func() (n int) {
		table, err := os.ReadFile("/proc/sysvipc/shm")
		if err != nil {
			t.Skipf("this system does not list shared memory: %v", err)
		}
		for row := range strings.Lines(string(table)) {
			if strings.Fields(row)[4] == creator {
				n++
			}
		}
		return n
	}
	before := segments()
	s.Kill()
	if after := segments(); after != before-1 {
		t.Errorf("%d segments before and %d after, want one fewer", before, after)
	}
}
