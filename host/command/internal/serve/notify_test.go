package serve

import (
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"
)

func TestWatchdogIsNotFedByTheStuck(t *testing.T) {
	t.Chdir(t.TempDir()) // its whole path may be too long for a socket
	systemd, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Skipf("no unix datagram sockets here: %v", err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", "notify")
	t.Setenv("WATCHDOG_USEC", "3000")
	n := openNotifier(slog.New(slog.DiscardHandler))
	defer n.close()
	asked := make(chan struct{})
	go n.feed(t.Context(), func() error {
		select {
		case asked <- struct{}{}:
		case <-t.Context().Done():
		}
		return fmt.Errorf("stuck")
	})
	for range 5 {
		<-asked
	}
	n.tell("END")
	if err := systemd.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	first := make([]byte, 4096)
	if size, _, err := systemd.ReadFrom(first); err != nil || string(first[:size]) != "END" {
		t.Errorf("fed with %q, %v", first[:size], err)
	}
}

func TestWatchdogInterval(t *testing.T) {
	for _, tc := range []struct {
		usec, pid string
		want      time.Duration
	}{
		{"30000000", "", 10 * time.Second},
		{"30000000", "7", 10 * time.Second},
		{"30000000", "8", 0}, // the watchdog of another process
		{"", "", 0},
		{"0", "", 0},
		{"-1", "", 0},
		{"soon", "", 0},
		{"9223372036854775807", "", 0},
	} {
		if got := watchdogInterval(tc.usec, tc.pid, 7); got != tc.want {
			t.Errorf("%q of %q: %s, want %s", tc.usec, tc.pid, got, tc.want)
		}
	}
}
