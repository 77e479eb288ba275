package brokers_test

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// TestTrioSoak is TestClusterSoak for hosts that are their own broker. With root on Linux, each host has its own
// network namespace and disk. Then the test also cuts the network and the power.
func TestTrioSoak(t *testing.T) {
	soakSpan(t)
	lan, err := newNetwork(t)
	peers := sitetest.TrioPeers(t)
	if err == nil {
		peers = []string{lan.address(0) + ":6222", lan.address(1) + ":6222", lan.address(2) + ":6222"}
	}
	s := newClusterSoak(t)
	s.await = func(testing.TB) { s.hosts[0].Must("cluster", "status", "--wait", "10m") }
	for i := range peers {
		s.addHost(sitetest.TrioBroker(peers, i)).Write("cluster.key", sitetest.TrioSecret+"\n")
	}
	faults := append(s.hostFaults(), s.lostDisk(peers))
	if err == nil {
		faults = append(faults, s.partition(lan))
	} else {
		t.Logf("SKIPPED: partitions, because they need network namespaces: %v", err)
	}
	cuts, err := s.powerCuts()
	if err != nil {
		t.Logf("SKIPPED: power cuts, because they need ext4 on loop devices: %v", err)
	}
	s.runAll()
	s.openQueue()
	s.soak(append(faults, cuts...))
}

func (h *clusterHost) store() string { return filepath.Join(h.Dir, "data", "broker") }

func (s *clusterSoak) lostDisk(peers []string) clusterFault {
	return clusterFault{"a disk is lost and replaced", func(r *rand.Rand) {
		s.await(s.t)
		i := r.IntN(3)
		h := s.hosts[i]
		h.end(syscall.SIGKILL)
		s.must(system("find", h.store(), "-mindepth", "1", "-delete"))
		s.awaitWork()
		h.run()
		h.Must("cluster", "replace", peers[i], peers[i])
	}}
}

// partition moves the hosts into the network's namespaces, and returns a fault that separates one from the others.
func (s *clusterSoak) partition(n network) clusterFault {
	for i, h := range s.hosts {
		h.through = []string{"nsenter", "--net=/var/run/netns/" + n.name(i)} // "ip netns exec" would keep the disks mounted
		// Handlers may only dial loopback, and each namespace has its own.
		l, err := listenIn(n.name(i), s.Listener.Addr().String())
		s.must(err)
		var serving sync.WaitGroup
		serving.Go(func() {
			if err := s.witness.Config.Serve(l); !errors.Is(err, net.ErrClosed) {
				s.t.Errorf("the witness in %s: %v", n.name(i), err)
			}
		})
		s.t.Cleanup(func() {
			s.must(l.Close())
			serving.Wait()
		})
	}
	return clusterFault{"a host is cut off from the others", func(r *rand.Rand) {
		i := r.IntN(3)
		s.must(n.blackhole("add", i))
		time.Sleep(15 * time.Second)
		s.must(n.blackhole("del", i))
	}}
}

// powerCuts gives each host a disk for its store, and returns the faults that cut the power.
func (s *clusterSoak) powerCuts() ([]clusterFault, error) {
	for _, h := range s.hosts {
		if err := h.addDisk(); err != nil {
			return nil, err
		}
	}
	cut := func(hs ...*clusterHost) {
		for _, h := range hs {
			h.p.Signal(syscall.SIGSTOP)
		}
		for _, h := range hs {
			s.must(h.cutPower())
		}
	}
	return []clusterFault{
		{"a host loses its power", func(r *rand.Rand) { h := s.hosts[r.IntN(3)]; cut(h); h.run() }},
		{"all hosts lose their power", func(*rand.Rand) { cut(s.hosts...); s.runAll() }},
	}, nil
}

// addDisk mounts a new file system as the host's store until the test ends.
func (h *clusterHost) addDisk() error {
	err := errors.Join(os.MkdirAll(h.store(), 0o700), system("mkfs.ext4", "-q", h.store()+".img", "2G"), h.mount())
	if err == nil {
		h.T.Cleanup(func() {
			if err := system("umount", h.store()); err != nil {
				h.T.Error(err)
			}
		})
	}
	return err
}

func (h *clusterHost) mount() error {
	return system("mount", "-o", "loop", h.store()+".img", h.store())
}

// cutPower kills the host, and drops all writes that have not reached its disk. It shuts the file system down without
// flushing its journal, as the crash tests of Linux do (xfstests).
func (h *clusterHost) cutPower() error {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	f, err := os.CreateTemp(h.store(), "unsynced")
	if err != nil {
		return err
	}
	_, err = f.WriteString("lost")
	err = errors.Join(err, unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush), f.Close())
	h.end(syscall.SIGKILL)
	if err = errors.Join(err, system("umount", h.store()), h.mount()); err != nil {
		return err
	}
	switch b, err := os.ReadFile(f.Name()); {
	case string(b) == "lost":
		return errors.New("a write that was not synced has survived the power cut")
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return err
	}
}

// network is three network namespaces on a bridge. Its value sets its names and addresses apart from those of other
// tests.
type network int

// outside is the index of the test's own end of a network: the bridge.
const outside = 3

func (n network) name(i int) string { return fmt.Sprintf("guesthand%d-%d", n, i) }

// address returns an address of the range for tests (RFC 2544).
func (n network) address(i int) string { return fmt.Sprintf("198.18.%d.%d", n, i+1) }

// newNetwork creates a network until the test ends.
func newNetwork(t *testing.T) (n network, err error) {
	n = network(rand.N(256))
	ip := func(do, undo string) {
		if err == nil {
			err = system("ip", strings.Fields(do)...)
		}
		if err == nil && undo != "" {
			t.Cleanup(func() {
				if err := system("ip", strings.Fields(undo)...); err != nil {
					t.Error(err)
				}
			})
		}
	}
	bridge := n.name(outside)
	ip("link add "+bridge+" up type bridge", "link del "+bridge)
	ip("addr add "+n.address(outside)+"/24 dev "+bridge, "")
	for i := range outside {
		ns := n.name(i)
		ip("netns add "+ns, "netns del "+ns)
		ip("link add "+ns+" up master "+bridge+" type veth peer name eth0 netns "+ns, "link del "+ns)
		ip("-n "+ns+" addr add "+n.address(i)+"/24 dev eth0", "")
		ip("-n "+ns+" link set eth0 up", "")
		ip("-n "+ns+" link set lo up", "")
	}
	return n, err
}

// blackhole adds or deletes routes that drop all packets between one namespace and the other two.
func (n network) blackhole(verb string, i int) (err error) {
	for _, j := range []int{(i + 1) % 3, (i + 2) % 3} {
		err = errors.Join(err, system("ip", "-n", n.name(i), "route", verb, "blackhole", n.address(j)),
			system("ip", "-n", n.name(j), "route", verb, "blackhole", n.address(i)))
	}
	return err
}

// system runs a program. Its output is part of the error.
func system(program string, args ...string) error {
	c := exec.Command(program, args...)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", c, err, out)
	}
	return nil
}
