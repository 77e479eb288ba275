package operate

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// NewReload returns the command `reload`.
func NewReload(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "reload", Short: "Make the running host read its configuration again", Args: cobra.NoArgs,
		Long: "Make the running host read its configuration and its secrets again, and print which changes are in force and\n" +
			"which need a restart. Other hosts are not affected.\n\n" +
			"The exit status is 2 if the configuration is wrong; then the host keeps the old one. It is 1 if the host took\n" +
			"the new one, but a handler or a queue does not work with it, and 3 if no host is running.",
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := g.RunningHost(c.Context())
			if err != nil {
				return err
			}
			r, err := client.Reload(c.Context())
			if err != nil {
				return reloadError(err)
			}
			if err := printReloaded(c.OutOrStdout(), g.JSON, r); err != nil {
				return err
			}
			if len(r.Errors) > 0 {
				return cli.Fail(cli.ExitNotFine, "the other changes are in force; correct this, and reload again",
					errors.New(strings.Join(r.Errors, "\n")))
			}
			return nil
		},
	}
}

// reloadError adds the exit status and a hint to the error of a host that did not reload.
func reloadError(err error) error {
	var remote *admin.RemoteError
	switch {
	case errors.Is(err, drivers.ErrInvalid):
		return cli.Fail(cli.ExitUsage, "the host keeps its old configuration; correct the file, and reload again", err)
	case errors.As(err, &remote) && remote.Status == http.StatusNotFound:
		return cli.Fail(cli.ExitNotFine, "send its process the signal SIGHUP instead",
			errors.New("the host is an older version, which cannot be asked to reload"))
	}
	return err
}

func printReloaded(w io.Writer, asJSON bool, r admin.Reloaded) error {
	if asJSON {
		return cli.JSONLine(w, r)
	}
	text := "reloaded\n"
	if len(r.Applied)+len(r.NeedsRestart) == 0 {
		text = "reloaded; no key has changed\n"
	}
	if len(r.Applied) > 0 {
		text += "applied: " + strings.Join(r.Applied, ", ") + "\n"
	}
	if len(r.NeedsRestart) > 0 {
		text += "needs a restart: " + strings.Join(r.NeedsRestart, ", ") + "\n"
	}
	_, err := io.WriteString(w, cli.PrintableLines(text))
	return err
}
