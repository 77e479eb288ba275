package author

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// RecordedRun is a line of `guesthand record`.
type RecordedRun = records.Summary

// NewRecord returns the command `record`.
func NewRecord(g *cli.Globals) *cobra.Command {
	limit := 0
	c := &cobra.Command{
		Use: "record JOB", Short: "List the recorded runs of a job, newest first", Args: cobra.ExactArgs(1),
		Long: "List the runs of a job that this host has recorded, for compare and replay. The host records runs if record\n" +
			"is set under [handlers.JOB]. With --host, these three commands get the runs of all hosts. The token then needs the\n" +
			"role deploy for the job, and inspect or operate.",
		RunE: func(c *cobra.Command, args []string) error {
			return listRecorded(c.Context(), g, c.OutOrStdout(), args[0], limit)
		},
	}
	c.Flags().IntVarP(&limit, "limit", "n", 20, "at most this `number`; 0 means all")
	return c
}

func listRecorded(ctx context.Context, g *cli.Globals, out io.Writer, job string, limit int) error {
	from, err := openRecordings(ctx, g)
	if err != nil {
		return err
	}
	var runs []RecordedRun
	newest := func() []RecordedRun {
		slices.SortStableFunc(runs, func(a, b RecordedRun) int { return b.At.Compare(a.At) })
		if limit > 0 {
			return runs[:min(len(runs), limit)]
		}
		return runs
	}
	for r, err := range from.summaries(ctx, job) {
		if err != nil {
			return err
		}
		if runs = append(runs, r); limit > 0 && len(runs)/2 > limit {
			runs = newest()
		}
	}
	if runs = newest(); len(runs) == 0 {
		return nothingRecorded(job)
	}
	if g.JSON {
		return cli.JSONLines(out, runs)
	}
	return cli.Table(out, "RUN BEGAN OUTCOME CALLS ID ERROR", func(add func(...any)) {
		for _, r := range runs {
			add(r.Run, cli.Clock(r.At), r.Outcome, r.Calls, cli.Printable(r.ID), cli.OrDash(cli.FirstLine(causes.First(r.Error))))
		}
	})
}

func nothingRecorded(job string) error {
	hint := fmt.Sprintf("the host's configuration needs record = { share = 0.01 } under [handlers.%s], and then some messages", job)
	return cli.Fail(cli.ExitUsage, hint, fmt.Errorf("no messages of %s were recorded", job))
}
