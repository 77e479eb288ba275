package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// NewRekey returns the command `rekey`.
func NewRekey(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "rekey", Short: "Rewrite what the store has under old encryption keys", Args: cobra.NoArgs,
		Long: "Rewrite the versions, secrets and journals that are encrypted or authenticated with one of [store] old_keys, so\n" +
			"that they need only [store] key. The hosts go on meanwhile. You can interrupt the command, and run it again.\n" +
			"It refuses to begin while a living host cannot read the key.\n\n" +
			"The exit status is 0 if the old keys are no longer needed. It is 1 if a host still writes with one, or if the\n" +
			"store has values that none of the keys can read.",
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			done, err := rekey(c.Context(), g)
			switch {
			case errors.Is(err, deploys.ErrNoShipping):
				return cli.Fail(cli.ExitNotFine, "upgrade it", errors.New("the host is an older version, which cannot change its key"))
			case errors.Is(err, keys.ErrNotReady):
				return cli.Fail(cli.ExitNotFine, "a host that was killed counts as living for 12 seconds", err)
			case err != nil:
				return err
			}
			if err := printRekeyed(c.OutOrStdout(), g.JSON, done); err != nil || done.Done {
				return err
			}
			return cli.ErrNotFine
		},
	}
}

func rekey(ctx context.Context, g *cli.Globals) (keys.Result, error) {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return keys.Result{}, err
	}
	defer done()
	var req keys.Request
	client, remote := s.(*admin.Client)
	if !remote {
		return feature.Of[keys.Keys](s.(interface{ Features() feature.Parts }).Features()).Rekey(ctx, req)
	}
	// A host that was not restarted would call its old key the only one. This shell need not have the host's secrets, though.
	if c, err := g.Load(); g.Host == "" && err == nil && c.Store.Key != "" {
		req.KeyID = seal.Key(c.Store.Key).ID()
	}
	return client.Shipping().Rekey(ctx, req)
}

func printRekeyed(w io.Writer, asJSON bool, r keys.Result) error {
	if asJSON {
		return cli.JSONLine(w, r)
	}
	text := fmt.Sprintf("rewritten: the versions of %s, %s, and %s of journals and signals\n",
		counted(r.Jobs, "job"), counted(r.Secrets, "secret"), counted(r.JournalParts, "part"))
	if len(r.OldWriters) > 0 {
		text += "keep the old keys: these hosts still write with one: " + strings.Join(r.OldWriters, ", ") +
			"; restart them with the new key, and run this again\n"
	}
	if r.Unreadable > 0 {
		text += fmt.Sprintf("keep the old keys: this host cannot read %s; add the missing key to old_keys, restart, and run this again\n",
			counted(r.Unreadable, "value"))
	}
	if r.Done {
		text += "the old keys are no longer needed, except for earlier backups\n"
	}
	_, err := io.WriteString(w, cli.PrintableLines(text))
	return err
}
