package manual_test

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
)

// ordinary is the user id in the container image.
const ordinary = 65532

// confine runs guesthand in a folder, like the container image and the systemd unit: as an ordinary user who
// sees nothing else and can write only to /data.
const confine = `mount --bind "$1" "$1" && mount --bind "$1/data" "$1/data" && mount -o remount,ro,bind "$1" &&
! touch "$1/written" 2>/dev/null && exec chroot --userspec=65532:65532 "$1" /guesthand run`

// The binary needs no other files. It runs alone in a read-only root, as an ordinary user, with its data on a
// volume.
func TestStaticBinaryInAReadOnlyRoot(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("only root can make a folder a read-only root")
	}
	if out, err := exec.CommandContext(t.Context(), "unshare", "-m", "mount", "--bind", "/tmp", "/tmp").CombinedOutput(); err != nil {
		t.Skipf("no mounts here, not even for root: %v: %s", err, out)
	}
	s := sitetest.New(t, `
plugins = "/plugins"
data = "/data"
[brokers.b]
driver = "embedded"
dir = "/data/broker"
[queues.q]
broker = "b"
[ledger]
path = "/data/ledger.db"
[admin]
listen = "none"
`)
	s.Puppet("puppet")
	root, err := os.MkdirTemp("", "static") // other users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(root) })
	if err := programtest.Install(filepath.Join(root, "guesthand")); err != nil {
		t.Fatal(err)
	}
	static(t, filepath.Join(root, "guesthand"))
	for _, name := range []string{"plugins", "data"} {
		if err := os.Rename(filepath.Join(s.Dir, name), filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Rename(filepath.Join(s.Dir, "config.toml"), filepath.Join(root, "config.toml")); err != nil {
		t.Fatal(err)
	}
	// The cache links to the tests' shared one, which does not exist in the new root.
	if err := os.Remove(filepath.Join(root, "data", "cache")); err != nil {
		t.Fatal(err)
	}
	open(t, root)
	p := s.StartWith(exec.Command("unshare", "-m", "sh", "-c", confine, "sh", root))
	socket := filepath.Join(root, "data", "guesthand.sock")
	s.Write("config.toml", "data = \""+filepath.Dir(socket)+"\"\n[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n")
	s.Must("send", "q", "puppet", "--payload", "0", "--count", "20")
	hosttest.Eventually(t, sitetest.Patience, "20 runs", func() bool { return len(s.Runs("--outcome", "success", "-n", "100")) == 20 })
	info, err := os.Stat(filepath.Join(root, "data", "ledger.db"))
	if err != nil {
		t.Fatal(err)
	}
	if uid := info.Sys().(*syscall.Stat_t).Uid; uid != ordinary {
		t.Errorf("the ledger is user %d's", uid)
	}
	p.Stop()
}

// static checks that a binary needs no dynamic loader and no library.
func static(t *testing.T, file string) {
	t.Helper()
	f, err := elf.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	libraries, err := f.ImportedLibraries()
	if err != nil || len(libraries) > 0 {
		t.Errorf("libraries %v, %v", libraries, err)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			t.Error("it asks for a loader")
		}
	}
}

// open allows the ordinary user to read a folder and to write to its data.
func open(t *testing.T, root string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-c",
		`chmod -R a+rX "$1" && chown -R 65532:65532 "$1/data" && chmod -R u+rwX "$1/data"`, "sh", root).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
