package sysmem

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// The limit with the least room counts. The process's own threads take none of its room.
func TestGroupThreads(t *testing.T) {
	q := noQuota
	for _, c := range []struct {
		limit, current string
		want           uint64
	}{{"max", "9", noQuota.Room}, {"100", "25", 80}, {"90", "6", 80}, {"500", "475", 30}, {"10", "99", 0}} {
		dir := t.TempDir()
		for name, text := range map[string]string{"pids.max": c.limit, "pids.current": c.current} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if q = groupThreads(q, dir, 5); q.Room != c.want {
			t.Errorf("after %s of %s: room for %d threads, want %d", c.current, c.limit, q.Room, c.want)
		}
	}
}

func TestUsersThreadsHasOwn(t *testing.T) {
	if own, _ := field("/proc/self/status", "Threads:"); own == 0 || usersThreads() < own {
		t.Errorf("the user has %d threads, and this process %d", usersThreads(), own)
	}
}

// The test runs in a process of its own, because the first answer stays.
func TestAddressSpace(t *testing.T) {
	const variable, room = "GUESTHAND_TEST_RESOURCE", 1 << 30
	limits := map[string]int{"VmSize:": unix.RLIMIT_AS, "VmData:": unix.RLIMIT_DATA}
	used := os.Getenv(variable)
	if used == "" {
		for used := range limits {
			c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestAddressSpace$")
			c.Env = append(os.Environ(), variable+"="+used)
			if out, err := c.CombinedOutput(); err != nil {
				t.Errorf("%s %v\n%s", used, err, out)
			}
		}
		return
	}
	kib, _ := field("/proc/self/status", used)
	if err := unix.Setrlimit(limits[used], &unix.Rlimit{Cur: kib<<10 + room, Max: kib<<10 + room}); err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintf("%+v, free %d, default %d", AddressSpace(), Free(), Limit(0))
	if Free() > room || Limit(0) > room/2 || Limit(8*room) != AddressSpace().Room/2 || Limit(room/4) != room/4 {
		t.Errorf("the limit on memory does not follow: %s", got)
	}
	if !MayReserve(room/2) || MayReserve(room-HeapReserve/2) {
		t.Errorf("half must fit, and the heap's reserve must stay: %s", got)
	}
}
