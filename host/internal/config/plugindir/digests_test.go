package plugindir_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// assignForged assigns a version with a check that no host has made, and returns the error of its load.
func (c *crowd) assignForged(job string, module []byte) error {
	c.t.Helper()
	a, loaded := assignment(module, ""), make(chan error, 10)
	a.Digest, a.OnLoad = fmt.Sprintf("%x", sha256.Sum256(module)), func(err error) { loaded <- err }
	a.Sidecar = func(context.Context) ([]byte, error) { return nil, nil }
	check, err := c.ForgeCheck(job, a)
	if err != nil {
		c.t.Fatal(err)
	}
	a.Check = func(context.Context) string { return check }
	c.Assign(job, a)
	return <-loaded
}

func TestTheCheckOfAnotherHostPassesNoPin(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.configureWith(3, "[handlers.z]\nsha256 = '"+strings.Repeat("0", 64)+"'\n")
	c.settle(c.options())
	c.loadedJobs()
	if err := c.assignForged("y", version(t, 'y')); err != nil || c.loadedJobs() != "" {
		t.Fatalf("without a pin, the check has not counted: %v", err)
	}
	if err := c.assignForged("z", version(t, 'y')); err == nil || !strings.Contains(err.Error(), "but the configuration requires 0000") {
		t.Errorf("with a pin on another module: %v", err)
	}
}

func TestFailedWakeOutweighsTheCheckOfAnotherHost(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.settle(c.options())
	if err := c.assignForged("z", guest(t, "start_trap")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.message("z"); err == nil {
		t.Fatal("a version that cannot start has answered")
	}
	c.stop()
	c.settle(c.options())
	if err := c.assignForged("z", guest(t, "start_trap")); err == nil {
		t.Error("after a restart, the version counts as ready")
	}
}

// The engine finds compiled code by the digest. So other bytes under a module's digest could run in the place of that module.
func TestOtherBytesDoNotGetAModulesDigest(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.settle(c.options())
	var module atomic.Pointer[[]byte]
	module.Store(new(version(t, 'a')))
	c.Assign("z", &plugindir.Assignment{Read: func(context.Context) (_, _ []byte, _ error) { return *module.Load(), nil, nil }})
	hosttest.Eventually(t, patience, "z to be idle", func() bool { return c.status("z").Idle })
	module.Store(new(version(t, 'X')))
	c.answers("z", 'X')
	c.answers("a", 'a')
}
