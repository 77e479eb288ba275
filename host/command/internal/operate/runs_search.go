package operate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// searchWithin returns the filter of --search within the rights of the token. It says what the search leaves out.
func searchWithin(ctx context.Context, g *cli.Globals, s host.Service, f ledger.Filter) ledger.Filter {
	if !f.Deep || g.Host == "" {
		return f
	}
	// A message that does not exist costs no search. The real one reports all other errors.
	_, err := s.Runs(ctx, ledger.Filter{ID: "-", Text: f.Text, Deep: true, Limit: 1})
	if refused, ok := errors.AsType[*admin.RemoteError](err); ok && refused.Status == http.StatusForbidden {
		fmt.Fprintln(os.Stderr, "note: this search leaves out payloads and logs, because they need the role inspect or operate")
		f.Deep = false
	}
	return f
}
