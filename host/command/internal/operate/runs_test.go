package operate

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// runs --follow keeps a handler's control characters from the terminal.
func TestFollowedRunIsPlain(t *testing.T) {
	var b strings.Builder
	err := printRun(&cli.Globals{}, &b, ledger.Row{ID: "\x1b[1m", Job: "\x1b[1m", Error: "\x1b[2Jgone"})
	if err != nil || strings.Contains(b.String(), "\x1b") || !strings.Contains(b.String(), "gone") {
		t.Errorf("%q, %v", &b, err)
	}
}

func TestSuccessWithoutARunIsExplained(t *testing.T) {
	for _, tc := range []struct {
		row  ledger.Row
		want string
	}{
		{ledger.Row{Outcome: "success"}, "skipped: an earlier delivery has done the work"},
		{ledger.Row{Outcome: "success", Started: time.Now()}, ""},
		{ledger.Row{Outcome: "cancelled", Error: "why"}, "why"},
	} {
		if got := remarkOf(tc.row); got != tc.want {
			t.Errorf("remarkOf(%+v) = %q, want %q", tc.row, got, tc.want)
		}
	}
}
