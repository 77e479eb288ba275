package peers

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// The last release wrote these texts, and no name of a signal.
func TestSignalInTheRowsOfOlderHosts(t *testing.T) {
	for text, want := range map[string]string{
		`the handler waits for the signal "approval/7"`: "approval/7",
		`the handler waits for the signal "a \"b\"\n"`:  "a \"b\"\n",
		`the handler sleeps`:                            "",
		`"approval/7"`:                                  "",
	} {
		if got := (Lookup{}).waitingRow(ledger.Row{Outcome: "delay", Error: text}); got.Awaits != want {
			t.Errorf("%s: got %q, want %q", text, got.Awaits, want)
		}
	}
}
