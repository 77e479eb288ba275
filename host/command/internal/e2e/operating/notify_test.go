package operating_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// systemd receives the notifications of a host.
type systemd struct {
	t    *testing.T
	conn *net.UnixConn
	path string
}

func listenAsSystemd(t *testing.T) *systemd {
	t.Helper()
	dir, err := os.MkdirTemp("", "notify") // t.TempDir's path may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Skipf("no unix datagram sockets here: %v", err)
	}
	t.Cleanup(func() { conn.Close() })
	return &systemd{t, conn, path}
}

// expect reads until a message begins with the word. It returns that message and the earlier ones.
func (s *systemd) expect(word string) (message string, before []string) {
	s.t.Helper()
	buf := make([]byte, 4096)
	for {
		if err := s.conn.SetReadDeadline(time.Now().Add(sitetest.Patience)); err != nil {
			s.t.Fatal(err)
		}
		n, err := s.conn.Read(buf)
		if err != nil {
			s.t.Fatalf("waiting for %s after %q: %v", word, before, err)
		}
		if m := string(buf[:n]); strings.HasPrefix(m, word) {
			return m, before
		} else {
			before = append(before, m)
		}
	}
}

// The host reports start, reload and stop in this order, and feeds the watchdog all the time.
func TestNotify(t *testing.T) {
	d := listenAsSystemd(t)
	t.Setenv("NOTIFY_SOCKET", d.path)
	t.Setenv("WATCHDOG_USEC", fmt.Sprint((30 * time.Millisecond).Microseconds()))
	s := sitetest.New(t, sitetest.PlainConfig)
	p := s.Start()
	if _, before := d.expect("READY=1"); len(strings.ReplaceAll(strings.Join(before, ""), "WATCHDOG=1", "")) != 0 {
		t.Errorf("before it was ready it said %q", before)
	}
	for range 3 {
		d.expect("WATCHDOG=1")
	}
	p.Signal(syscall.SIGHUP)
	if m, _ := d.expect("RELOADING=1"); !strings.Contains(m, "\nMONOTONIC_USEC=") || strings.HasSuffix(m, "=0") {
		t.Errorf("reloading: %q", m)
	}
	d.expect("READY=1")
	p.Signal(syscall.SIGTERM)
	m, before := d.expect("STOPPING=1")
	if want := fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (25*time.Second + time.Minute).Microseconds()); !strings.Contains(m, want) {
		t.Errorf("stopping: %q, want %s in it", m, want)
	}
	for _, m := range before {
		if m != "WATCHDOG=1" {
			t.Errorf("between ready and stopping it said %q", m)
		}
	}
	if status := p.Wait(); status != 0 {
		t.Errorf("status %d", status)
	}
}

// If the socket of systemd does not exist, the host runs anyway.
func TestNotifyWithoutASocket(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "gone"))
	s := sitetest.New(t, sitetest.PlainConfig)
	p := s.Start()
	if p.Count("could not connect to systemd") != 1 {
		t.Error("the output does not mention it")
	}
	p.Stop()
}
