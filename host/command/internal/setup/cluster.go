package setup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/operations"
)

// NewCluster returns the command `cluster`.
func NewCluster(g *cli.Globals) *cobra.Command {
	broker := ""
	c := &cobra.Command{
		Use: "cluster", Short: "Manage hosts that are their own replicated broker", Args: cobra.NoArgs,
		Long: "Manage the hosts of an embedded broker with peers. The commands work on every machine with the\n" +
			"configuration of the cluster, as long as more than half of its hosts run.",
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.PersistentFlags().StringVar(&broker, "broker", "", "`name` of the broker (default the only one with peers)")
	c.AddCommand(newClusterStatus(g, &broker), newClusterReplace(g, &broker), newClusterImport(g, &broker))
	return c
}

// clusterOptions returns the settings of the named broker, or of the only one with peers.
func clusterOptions(g *cli.Globals, name string) (o embeddeddriver.Options, err error) {
	conf, err := g.Load()
	if err != nil {
		return o, err
	}
	clusters := map[string]config.Broker{}
	for n, b := range conf.Brokers {
		if len(b.Settings.List("peers")) > 0 {
			clusters[n] = b
		}
	}
	names := slices.Sorted(maps.Keys(clusters))
	if name == "" && len(names) == 1 {
		name = names[0]
	}
	b, found := clusters[name]
	switch {
	case len(names) == 0:
		return o, cli.Fail(cli.ExitUsage, "docs/operating/several-hosts.md says how to set up a cluster",
			errors.New("the configuration has no embedded broker with peers"))
	case name == "":
		return o, cli.Fail(cli.ExitUsage, "name one with --broker", fmt.Errorf("several brokers have peers: %s", strings.Join(names, ", ")))
	case !found:
		return o, cli.Fail(cli.ExitUsage, "brokers with peers: "+strings.Join(names, ", "), fmt.Errorf("broker %q has no peers", name))
	}
	return embeddeddriver.OptionsOf(b.Settings), nil
}

// control runs a function with a connection to the cluster.
func control(ctx context.Context, g *cli.Globals, broker string, f func(*embeddeddriver.Control) error) error {
	o, err := clusterOptions(g, broker)
	if err != nil {
		return err
	}
	c, err := embeddeddriver.Connect(ctx, o)
	if err != nil {
		return cli.Fail(cli.ExitUnreachable, "the command needs a running host of the cluster, and the port after the one in peers", err)
	}
	defer c.Close()
	return f(c)
}

func newClusterStatus(g *cli.Globals, broker *string) *cobra.Command {
	wait := time.Duration(0)
	c := &cobra.Command{
		Use: "status", Short: "Show whether each host is there and has a copy of everything", Args: cobra.NoArgs,
		Long: "Show whether each host of the cluster is there and has a copy of everything. The exit status is 1 if one\n" +
			"does not. To upgrade the hosts, restart one after the other, and wait with --wait in between.",
		Example: `  guesthand cluster status
  guesthand cluster status --wait 5m && ssh b.example systemctl restart guesthand`,
		RunE: func(c *cobra.Command, _ []string) error {
			return control(c.Context(), g, *broker, func(control *embeddeddriver.Control) error {
				var ms []embeddeddriver.Member
				ctx, cancel := context.WithTimeout(c.Context(), wait)
				defer cancel()
				err := control.AwaitCurrent(ctx, func(latest []embeddeddriver.Member) { ms = latest })
				if err != nil { // a busy host can fall behind again at any time, so ask only if the wait was in vain
					if ms, err = control.Members(c.Context()); err != nil {
						return cli.Fail(cli.ExitNotFine, "", err)
					}
				}
				return errors.Join(printMembers(g, c, ms), incomplete(ms))
			})
		},
	}
	c.Flags().Var((*cli.Duration)(&wait), "wait", "wait at most this long until every host has a copy of everything")
	return c
}

func printMembers(g *cli.Globals, c *cobra.Command, ms []embeddeddriver.Member) error {
	if g.JSON {
		return cli.JSONLines(c.OutOrStdout(), ms)
	}
	return cli.Table(c.OutOrStdout(), "HOST STATE LEADS WHY", func(add func(...any)) {
		for _, m := range ms {
			add(m.Peer, m.State, len(m.Leads), cli.OrDash(m.Why))
		}
	})
}

// incomplete returns ErrNotFine unless every member is current.
func incomplete(ms []embeddeddriver.Member) error {
	if slices.ContainsFunc(ms, func(m embeddeddriver.Member) bool { return m.State != embeddeddriver.Current }) {
		return cli.ErrNotFine
	}
	return nil
}

func newClusterReplace(g *cli.Globals, broker *string) *cobra.Command {
	wait := 10 * time.Minute
	c := &cobra.Command{
		Use: "replace OLD NEW", Short: "Replace a host whose disk is lost", Args: cobra.ExactArgs(2),
		Long: "Replace the host at the address OLD, whose disk is lost, by the one at the address NEW. First start the new\n" +
			"host with an empty store, and with its own address in place of OLD in peers. If it has the same address, OLD\n" +
			"and NEW are the same. The command returns when the new host has a copy of everything.",
		Example: `  guesthand cluster replace c.example:6222 d.example:6222
  guesthand cluster replace c.example:6222 c.example:6222`,
		RunE: func(c *cobra.Command, args []string) error {
			return control(c.Context(), g, *broker, func(control *embeddeddriver.Control) error {
				ctx, cancel := context.WithTimeout(c.Context(), wait)
				defer cancel()
				if err := control.Replace(ctx, args[0], args[1]); err != nil {
					return cli.Fail(cli.ExitNotFine, "", err)
				}
				err := control.AwaitCurrent(ctx, func(ms []embeddeddriver.Member) {
					for _, m := range ms {
						if m.State != embeddeddriver.Current {
							fmt.Fprintf(os.Stderr, "%s is %s: %s\n", m.Peer, m.State, m.Why)
						}
					}
				})
				if err != nil {
					return cli.Fail(cli.ExitNotFine, "the copy goes on; see: guesthand cluster status", err)
				}
				if args[0] != args[1] {
					fmt.Fprintf(os.Stderr, "now write %s in place of %s into peers on the other hosts; "+
						"they need it at their next start\n", args[1], args[0])
				}
				return nil
			})
		},
	}
	c.Flags().Var((*cli.Duration)(&wait), "wait", "wait at most this long until the new host has a copy of everything")
	return c
}

func newClusterImport(g *cli.Globals, broker *string) *cobra.Command {
	return &cobra.Command{
		Use: "import DIR", Short: "Carry the store of a single host over to the cluster", Args: cobra.ExactArgs(1),
		Long: "Carry over everything that a single host has stored in DIR: messages with their counts, dead letters,\n" +
			"values, pauses and cancellations. First stop that host, rename its store, and start the hosts of the cluster.\n" +
			"They can work meanwhile. What has arrived is removed from DIR, so if the command is interrupted, run it again.",
		Example: `  mv data/broker data/broker-single
  guesthand cluster import data/broker-single`,
		RunE: func(c *cobra.Command, args []string) error {
			o, err := clusterOptions(g, *broker)
			if err != nil {
				return err
			}
			o.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
			conf, err := g.Load()
			if err != nil {
				return err
			}
			o.Merge = operations.Merges()
			o.AfterValues = func(ctx context.Context, from, to drivers.KeyValue) error {
				return operations.JoinStores(ctx, from, to, []string{conf.Data, filepath.Dir(filepath.Clean(args[0]))}, o.Logger)
			}
			moved, err := embeddeddriver.Import(c.Context(), o, args[0])
			if err != nil {
				err = cli.Fail(cli.ExitNotFine, "what has arrived stays; run the command again for the rest", err)
			}
			return errors.Join(printMoved(g, c, moved), err)
		},
	}
}

func printMoved(g *cli.Globals, c *cobra.Command, moved []embeddeddriver.Moved) error {
	if g.JSON {
		return cli.JSONLines(c.OutOrStdout(), moved)
	}
	return cli.Table(c.OutOrStdout(), "STREAM MOVED WITH-COUNTS ALREADY-THERE", func(add func(...any)) {
		for _, m := range moved {
			add(m.Stream, m.Messages, m.Counted, m.Known)
		}
	})
}
