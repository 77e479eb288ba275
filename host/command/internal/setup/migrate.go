package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/features/history"
)

// Migrated is one line of output: an applied step, or the version if there was nothing to do.
type Migrated struct {
	Broker  string `json:"broker"`
	Schema  string `json:"schema"`
	Version int    `json:"version"`
	Name    string `json:"name"`
	Applied bool   `json:"applied"`
}

// replicated is one line of output: a stream that got more replicas.
type replicated struct {
	Broker   string `json:"broker"`
	Stream   string `json:"stream"`
	Had      int    `json:"had"`
	Replicas int    `json:"replicas"`
}

// NewMigrate returns the command `migrate`.
func NewMigrate(g *cli.Globals) *cobra.Command {
	show, all := false, false
	c := &cobra.Command{
		Use: "migrate [NAME]", Short: "Update the tables of PostgreSQL and the replicas of NATS",
		Args: cobra.MaximumNArgs(1),
		Long: "Create the tables of a PostgreSQL broker, or update them to this version. On a NATS cluster, add replicas to\n" +
			"the streams of guesthand that have fewer than configured, and wait until they have all messages. In a\n" +
			"database of handlers, create the inbox. With [history], create its tables. NAME is a broker, a database or\n" +
			"history; without it, do this for all of them. Messages are kept, hosts can keep running, and it is safe to run\n" +
			"this command several times, even at the same time.",
		Example: `  guesthand migrate
  guesthand migrate db --print | psql app`,
		RunE: func(c *cobra.Command, args []string) error {
			if all && !show {
				return cli.Fail(cli.ExitUsage, "", errors.New("--all needs --print"))
			}
			conf, err := g.Load()
			if err != nil {
				return err
			}
			past, withHistory := history.OptionsOf(conf)
			withHistory = withHistory && (len(args) == 0 || args[0] == history.Key)
			brokers, err := migratable(conf, args, show, withHistory)
			if err != nil {
				return err
			}
			if len(args) > 0 {
				conf.Resources = slices.DeleteFunc(conf.Resources, func(r config.Resource) bool { return r.Name != args[0] })
			}
			for _, b := range brokers {
				switch {
				case show:
					err = printMigration(c.Context(), c.OutOrStdout(), c.ErrOrStderr(), b, all)
				case b.Driver == "nats":
					err = replicate(c.Context(), g, c.OutOrStdout(), conf, b)
				default:
					err = migrate(c.Context(), g, c.OutOrStdout(), b)
				}
				if err != nil {
					return err
				}
			}
			switch {
			case withHistory && show:
				err = printHistory(c.Context(), c.OutOrStdout(), c.ErrOrStderr(), past, all)
			case withHistory:
				err = migrateHistory(c.Context(), g, c.OutOrStdout(), past)
			}
			if err != nil {
				return err
			}
			if show {
				return printInboxes(c.Context(), c.OutOrStdout(), c.ErrOrStderr(), conf, all)
			}
			return migrateDatabases(c.Context(), g, c.OutOrStdout(), c.ErrOrStderr(), conf, len(args) > 0)
		},
	}
	c.Flags().BoolVar(&show, "print", false, "print the SQL of the steps that the database lacks, and change nothing")
	c.Flags().BoolVar(&all, "all", false, "with --print: print the SQL for a new database, without connecting")
	return c
}

// migratable returns the brokers to migrate: the named one, or all that have something to migrate. With sql, these
// are only the ones with tables. With withHistory, there need not be any.
func migratable(c *config.Config, args []string, sql, withHistory bool) ([]config.Broker, error) {
	kinds := "postgres and nats"
	if sql {
		kinds = "postgres"
	}
	can := func(b config.Broker) bool { return b.Driver == "postgres" || b.Driver == "nats" && !sql }
	var names []string
	for name, b := range c.Brokers {
		if can(b) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if len(args) > 0 {
		b, known := c.Brokers[args[0]]
		var databases []string
		for _, r := range c.Resources {
			databases = append(databases, r.Name)
		}
		switch {
		case !can(b) && (withHistory || slices.Contains(databases, args[0])):
			return nil, nil
		case !known && len(databases) > 0:
			return nil, cli.Fail(cli.ExitUsage, "what can be migrated: "+strings.Join(append(names, databases...), ", "),
				fmt.Errorf("the configuration has no broker or database %q", args[0]))
		case !known:
			return nil, cli.Fail(cli.ExitUsage, "brokers that can be migrated: "+cli.OrDash(strings.Join(names, ", ")),
				fmt.Errorf("the configuration has no broker %q", args[0]))
		case !can(b):
			return nil, cli.Fail(cli.ExitUsage, "", fmt.Errorf("broker %s uses the driver %s; only %s can be migrated", b.Name, b.Driver, kinds))
		}
		names = args
	}
	if len(names) == 0 && len(c.Resources) == 0 && !withHistory {
		return nil, cli.Fail(cli.ExitUsage, "add one with driver = \"postgres\" or \"nats\"",
			errors.New("the configuration has no broker that can be migrated"))
	}
	brokers := make([]config.Broker, len(names))
	for i, name := range names {
		brokers[i] = c.Brokers[name]
	}
	return brokers, nil
}

// replicate adds replicas to the streams of a NATS broker.
func replicate(ctx context.Context, g *cli.Globals, out io.Writer, c *config.Config, b config.Broker) error {
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: host.WorkerName(), Logger: slog.New(slog.DiscardHandler)},
		drivers.QueueOptions{})
	// The second call reports any error of the first.
	if few, err := brokers.Replicate(ctx, b.Name, true); err == nil && len(few) > 0 {
		fmt.Fprintf(os.Stderr, "%s: adding replicas, and waiting until they have all messages\n", b.Name)
	}
	few, err := brokers.Replicate(ctx, b.Name, false)
	err = errors.Join(err, brokers.Close(context.WithoutCancel(ctx)))
	for _, r := range few {
		if g.JSON {
			err = errors.Join(err, cli.JSONLine(out, replicated{b.Name, r.Name, r.Has, r.Wanted}))
		} else {
			_, werr := fmt.Fprintf(out, "%s: stream %s: %d replicas, had %d\n", b.Name, r.Name, r.Wanted, r.Has)
			err = errors.Join(err, werr)
		}
	}
	if err == nil && len(few) == 0 && !g.JSON {
		_, err = fmt.Fprintf(out, "%s: all streams have their replicas\n", b.Name)
	}
	return err
}

// printMigration prints the steps that a PostgreSQL broker lacks. It prints all steps if it cannot ask the database,
// because people use it where they may not connect.
func printMigration(ctx context.Context, out, notes io.Writer, b config.Broker, all bool) error {
	o := pgdriver.OptionsOf(b.Settings, b.Name)
	sql, err := pgdriver.MigrationSQL(o.Schema)
	if err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	if !all {
		switch missing, err := pgdriver.MissingSQL(ctx, o); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			fmt.Fprintf(notes, "note: broker %s: these are all steps, for a new database, because the schema's version "+
				"is unknown: %v\n", b.Name, err)
		case missing == "":
			fmt.Fprintf(notes, "%s: schema %s lacks no step, so there is nothing to do\n", b.Name, o.Schema)
			return nil
		default:
			sql = missing
		}
	}
	_, err = io.WriteString(out, sql)
	return err
}

// migrate updates the tables of a PostgreSQL broker.
func migrate(ctx context.Context, g *cli.Globals, out io.Writer, b config.Broker) error {
	o := pgdriver.OptionsOf(b.Settings, b.Name)
	done, err := pgdriver.Migrate(ctx, o)
	if errors.Is(err, pgdriver.ErrUnreachable) {
		return &host.UnreachableError{Broker: b.Name, Err: err}
	}
	if err != nil {
		return cli.Fail(cli.ExitNotFine, "", fmt.Errorf("broker %s: %w", b.Name, err))
	}
	if len(done) == 0 {
		line := Migrated{Broker: b.Name, Schema: o.Schema, Version: pgdriver.SchemaVersion()}
		if g.JSON {
			return cli.JSONLine(out, line)
		}
		_, err := fmt.Fprintf(out, "%s: schema %s already has version %d\n", b.Name, o.Schema, line.Version)
		return err
	}
	for _, m := range done {
		line := Migrated{Broker: b.Name, Schema: o.Schema, Version: m.Version, Name: m.Name, Applied: true}
		if g.JSON {
			err = cli.JSONLine(out, line)
		} else {
			_, err = fmt.Fprintf(out, "%s: schema %s: step %s\n", b.Name, o.Schema, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
