package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
)

// NewLogs returns the command `logs`.
func NewLogs(g *cli.Globals) *cobra.Command {
	var q runlog.Query
	var when period
	var follow bool
	c := &cobra.Command{
		Use: "logs [JOB]", Short: "Show what handlers have logged on all hosts, oldest first", Args: cobra.MaximumNArgs(1),
		Long: "Show the lines that handlers have logged or printed, and the errors of failed runs. Each run keeps the end of its\n" +
			"log and its earlier warnings, as much as logs under [ledger] says. Runs in progress are included.",
		Example:           "  guesthand logs charge -f\n  guesthand logs --level warn --since 1h\n  guesthand logs --id ID",
		ValidArgsFunction: g.CompleteJob,
		RunE: func(c *cobra.Command, args []string) (err error) {
			q.Job = append(args, "")[0]
			if q.Since, q.Until, err = when.read(follow); err != nil {
				return err
			}
			if q.Lines == 0 {
				return cli.Fail(cli.ExitUsage, "", fmt.Errorf("--limit must be from 1 to %d", runlog.MaxLines))
			}
			if err := q.Validate(); err != nil {
				return cli.Fail(cli.ExitUsage, "", err)
			}
			limited := c.Flags().Changed("limit")
			if !limited && (q.ID != "" || when.since != "") {
				q.Lines = runlog.MaxLines
			}
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			if follow {
				return FollowLogs(c.Context(), g, c.OutOrStdout(), s, q)
			}
			return printLogs(c.Context(), g, c.OutOrStdout(), s, q, limited)
		},
	}
	fl := c.Flags()
	fl.StringVar(&q.Queue, "queue", "", "only this `queue`")
	fl.StringVar(&q.ID, "id", "", "only the message with this `id`")
	fl.StringVar(&q.Customer, "customer", "", "only this `customer`")
	fl.StringVar(&q.Level, "level", "", "only this `level` and higher ones: debug, info, warn or error")
	when.addFlags(c, "lines")
	fl.BoolVarP(&follow, "follow", "f", false, "keep printing new lines, until Ctrl-C")
	fl.IntVarP(&q.Lines, "limit", "n", runlog.DefaultLines,
		fmt.Sprintf("at most this `number` of the newest lines; up to %d, which is the default with --id or --since", runlog.MaxLines))
	levels := cobra.FixedCompletions([]string{"debug", "info", "warn", "error"}, cobra.ShellCompDirectiveNoFileComp)
	if err := c.RegisterFlagCompletionFunc("level", levels); err != nil {
		panic(err) // the flag is defined above
	}
	return c
}

// logsOf returns the source of a service's lines.
func logsOf(s host.Service) runlog.Source {
	if client, running := s.(*admin.Client); running {
		return client.Logs
	}
	return runlog.Runs(s.AllRuns).Read
}

// printLogs prints the lines that a query selects. limited is true if the user has chosen their number.
func printLogs(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, q runlog.Query, limited bool) error {
	page, err := logsOf(s)(ctx, q)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(page.Items, func(l runlog.Line) bool { return !q.Until.IsZero() && !l.Time.Before(q.Until) }) {
		return errors.New("this host is too old for --until; upgrade it")
	}
	if err := printLogLines(g, out, page.Items); err != nil {
		return err
	}
	noteIncomplete(page.Silent, page.Missing)
	switch {
	case page.More && len(page.Items) < q.Lines:
		fmt.Fprintln(os.Stderr, "older lines were not searched, because there are too many; name a job, a queue or a message")
	case page.More && !limited:
		fmt.Fprintf(os.Stderr, "these are the last %d lines; -n and --since choose others\n", q.Lines)
	case len(page.Items) == 0 && !g.JSON:
		fmt.Fprintln(os.Stderr, "no lines match")
	}
	return nil
}

// FollowLogs prints the newest lines that a query selects, and then new ones until ctx ends.
func FollowLogs(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, q runlog.Query) error {
	follower := runlog.Follower{Source: logsOf(s), Query: q}
	var silent []string
	for {
		page, err := follower.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if !slices.Equal(page.Silent, silent) {
			silent = page.Silent
			noteSilent(silent)
		}
		if page.More {
			fmt.Fprintln(os.Stderr, "lines may have been skipped here: there are too many, or a host has been silent for a minute")
		}
		if err := printLogLines(g, out, page.Items); err != nil {
			return err
		}
		if !clock.Sleep(ctx, followTick) {
			return nil
		}
	}
}

// printLogLines marks the further lines of a text, so that they cannot pass for the lines of another run.
func printLogLines(g *cli.Globals, out io.Writer, lines []runlog.Line) error {
	if g.JSON {
		return cli.JSONLines(out, lines)
	}
	for _, l := range lines {
		_, err := fmt.Fprintf(out, "%s  %-5s  %s  %s  %s\n", cli.Clock(l.Time), cli.Printable(strings.ToUpper(l.Level)),
			cli.Printable(cli.OrDash(l.Job)), cli.Printable(l.ID), cli.Marked(l.Text))
		if err != nil {
			return err
		}
	}
	return nil
}
