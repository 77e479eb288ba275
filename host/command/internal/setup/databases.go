package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hint"
)

// checkDatabases connects to each database. It also tries the inbox, if one of the handlers needs it.
func checkDatabases(ctx context.Context, c *config.Config, handlers []config.Handler, log *slog.Logger) (fs []Finding) {
	r, err := host.OpenResources(c, log)
	if err != nil {
		return []Finding{{"database", "", "error", err.Error()}}
	}
	defer r.Close()
	for _, db := range r.All {
		commits := needsInbox(r, db.Name, handlers)
		add := func(level, text string) { fs = append(fs, Finding{"database", db.Name, level, text}) }
		found, err := db.Check(ctx, commits)
		for _, f := range found {
			add(levelOf(f), f.Text)
		}
		switch {
		case errors.Is(err, host.ErrResourceUnreachable):
			add("error", err.Error()+"; "+cli.DatabaseHint)
		case err != nil:
			add("error", err.Error())
		case commits:
			add("ok", "the role can use the inbox")
		}
	}
	return fs
}

func needsInbox(r host.Resources, database string, handlers []config.Handler) bool {
	return slices.ContainsFunc(handlers, func(h config.Handler) bool {
		own, grant, _ := r.All.Of(&h) // the configuration has no handler whose database is missing
		return own != nil && own.Name == database && own.Commits(grant, h.Durable != nil)
	})
}

// migratedInbox is one line of output.
type migratedInbox struct {
	Database string `json:"database"`
	Schema   string `json:"schema"`
	Applied  bool   `json:"applied"`
}

// migrateDatabases makes the inboxes of the configuration's databases. A database may refuse, as a read-only replica does.
// Its refusal is an error only if the user has named the database, or if a handler needs its inbox.
func migrateDatabases(ctx context.Context, g *cli.Globals, out, notes io.Writer, c *config.Config, named bool) error {
	r, err := host.OpenResources(c, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer r.Close()
	var refused []error // a role that only reads must not stop the other databases
	for i, db := range r.All {
		line := migratedInbox{Database: db.Name, Schema: c.Resources[i].Settings.Text("inbox")}
		switch line.Applied, err = db.Migrate(ctx); {
		case errors.Is(err, host.ErrResourceUnreachable):
			return fmt.Errorf("%s: %w", db, err)
		case err != nil && ctx.Err() == nil && !named && !needsInbox(r, db.Name, slices.Collect(maps.Values(c.Handlers))):
			_, err = fmt.Fprintf(notes, "note: %s is skipped, because no handler needs an inbox there, and it says: %v\n", db, err)
		case err != nil:
			refused = append(refused, cli.Fail(cli.ExitNotFine, "only transaction = true needs an inbox; if the role may not make tables, "+
				"give the database's owner the output of: "+hint.Command("guesthand migrate --print", db.Name).String(), fmt.Errorf("%s: %w", db, err)))
			continue
		case g.JSON:
			err = cli.JSONLine(out, line)
		case line.Applied:
			_, err = fmt.Fprintf(out, "%s: made the table %s.inbox\n", db, line.Schema)
		default:
			_, err = fmt.Fprintf(out, "%s: already has the table %s.inbox\n", db, line.Schema)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(refused...)
}

// printInboxes prints the SQL for each database whose inbox does not work. With all, it does not connect.
func printInboxes(ctx context.Context, out, notes io.Writer, c *config.Config, all bool) error {
	r, err := host.OpenResources(c, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer r.Close()
	for _, db := range r.All {
		if !all {
			_, err := db.Check(ctx, true)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case err == nil:
				fmt.Fprintf(notes, "%s has its inbox, so there is nothing to do\n", db)
				continue
			}
			fmt.Fprintf(notes, "note: %s: %v\n", db, err)
		}
		if _, err := fmt.Fprintf(out, "-- The inbox of %s.\n%s", db, db.Migration()); err != nil {
			return err
		}
	}
	return nil
}
