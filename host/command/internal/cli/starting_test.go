package cli

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/config"
)

// The time is simulated. No socket appears, so only the moment of the answer counts.
func TestCommandWaitsForAStartingHost(t *testing.T) {
	for start, want := range map[time.Duration]time.Duration{0: 0, 3 * time.Second: 3 * time.Second, time.Minute: startWait} {
		data := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			started := AnnounceStart(t.Context(), data)
			defer started()
			if start == 0 {
				started()
			}
			defer time.AfterFunc(start, started).Stop()
			began := time.Now()
			_, err := DialHost(t.Context(), data)
			if took := time.Since(began).Round(time.Second); err == nil || took != want {
				t.Errorf("beside a start of %s: %v after %s, want an error after %s", start, err, took, want)
			}
		})
	}
}

// A second host on the same directory holds the lock while it waits for the first to end.
func TestRunningHostAnswersBesideAStartingOne(t *testing.T) {
	t.Chdir(t.TempDir()) // a socket's path must be short
	l, err := net.Listen("unix", SocketPath("."))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	defer AnnounceStart(t.Context(), ".")()
	ctx, cancel := context.WithTimeout(t.Context(), startWait/2)
	defer cancel()
	if _, err := DialHost(ctx, "."); err != nil {
		t.Errorf("the command has waited for the lock: %v", err)
	}
}

// A host that is killed at its first start may leave such a file.
func TestLedgerWithoutTablesIsNone(t *testing.T) {
	c := config.Defaults()
	c.Ledger.Path = filepath.Join(t.TempDir(), "ledger.db")
	if err := os.WriteFile(c.Ledger.Path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if l, err := readLedger(t.Context(), c, nil); l != nil || err != nil {
		t.Errorf("readLedger() = %v, %v, want neither", l, err)
	}
}
