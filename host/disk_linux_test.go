package host_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// mayMount reports whether the test runs in a namespace in which it can mount a disk. If not, it runs the test again in one.
func mayMount(t *testing.T) bool {
	const inside = "GUESTHAND_TEST_MAY_MOUNT"
	if os.Getenv(inside) != "" {
		return true
	}
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	c.Env = append(os.Environ(), inside+"=1")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}}
	out, err := c.CombinedOutput()
	if c.ProcessState == nil || strings.Contains(string(out), "--- SKIP") {
		t.Skipf("this user cannot mount a disk: %v\n%s", err, out)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

// fillUp writes files of one size into a folder, until its disk takes no more.
func fillUp(t *testing.T, dir string, size int) {
	t.Helper()
	checktest.OK(t, "MkdirAll()", os.MkdirAll(dir, 0o700))
	var err error
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), make([]byte, size), 0o600)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	if !mayMount(t) {
		return
	}
	for lacking, size := range map[string]int{"bytes": 1 << 20, "inodes": 0} {
		t.Run(lacking, func(t *testing.T) {
			r := newRig(t, "[queues.q]\nbroker = 'b'\n")
			r.expectError("could not write to the ledger", "the ledger could not write")
			data := filepath.Join(r.dir, "data")
			if err := syscall.Mount("tmpfs", data, "tmpfs", 0, "size=16m,nr_inodes=200,mode=700"); err != nil {
				t.Skip(err)
			}
			t.Cleanup(func() { checktest.OK(t, "Unmount()", syscall.Unmount(data, syscall.MNT_DETACH)) })
			r.install("job")
			h, filler := r.start(), filepath.Join(data, "filler")
			reported := func() (text string) {
				for _, p := range checktest.Must(h.Problems(t.Context()))(t) {
					text += fmt.Sprintf("%s: %s", p.Kind, p.Text)
				}
				return text
			}
			h.end(h.send("job", ""))
			fillUp(t, filler, size)
			if got, want := reported(), "disk: the disk of "+data+" is full"; !strings.Contains(got, want) {
				t.Errorf("the problems are %q, want %q", got, want)
			}
			if lacking == "bytes" {
				h.send("job", "")
				hosttest.Eventually(t, patience, "the ledger's problem", func() bool { return strings.Contains(reported(), "ledger cannot write") })
			}
			checktest.OK(t, "RemoveAll()", os.RemoveAll(filler))
			hosttest.Eventually(t, patience, "the end of the problem", func() bool { return !strings.Contains(reported(), "disk") })
			h.stop()

			fillUp(t, filepath.Join(data, "cache", "metered"), size)
			r.start().stop()

			checktest.OK(t, "RemoveAll()", os.RemoveAll(filepath.Join(data, "cache")))
			fillUp(t, filler, size)
			if _, err := host.New(t.Context(), host.Options{Config: r.parse()}); !strings.Contains(fmt.Sprint(err), "the disk of "+data+" is full") {
				t.Errorf("New() without a cache = %v, want the full disk", err)
			}
		})
	}
}
