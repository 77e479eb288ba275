package operate

import (
	"strings"
	"testing"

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
