package operate

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// NewAcknowledge returns the command `acknowledge`.
func NewAcknowledge(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "acknowledge ID", Short: "End a problem that lies in the past, such as a restore", Args: cobra.ExactArgs(1),
		Long: "End a problem that lies in the past, such as a restore or a lost event, in status and in the alerts of all hosts.\n" +
			"It returns if it happens again. guesthand status prints the id of each such problem.",
		RunE: g.Connected(func(c *cobra.Command, args []string, s host.Service) error {
			client, running := s.(*admin.Client)
			if !running {
				return cli.Fail(cli.ExitUnreachable, "start it, or name another one with --host", errors.New("acknowledge needs a running host"))
			}
			var p host.Problem
			if err := client.Customers().Do(c.Context(), http.MethodPost, "/v1/problems/"+url.PathEscape(args[0])+"/acknowledge", nil, &p); err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), p)
			}
			_, err := fmt.Fprintln(c.OutOrStdout(), "acknowledged:", cli.Printable(p.Text))
			return err
		}),
	}
}

// toAcknowledge is the advice for a problem that lies in the past, or "".
func toAcknowledge(p host.Problem, token api.Caller) string {
	if !p.Past || !token.Has(api.Operate) || token.Limited() {
		return ""
	}
	return "when you have dealt with it: guesthand acknowledge " + p.ID
}
