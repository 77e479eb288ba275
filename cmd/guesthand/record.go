package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/records"
)

// recordedRun is a line of `guesthand record`.
type recordedRun struct {
	Run     string    `json:"run"`
	ID      string    `json:"id"`
	At      time.Time `json:"at"`
	Outcome string    `json:"outcome"`
	Calls   int       `json:"calls"`
	Error   string    `json:"error"`
}

func newRecord(g *globals) *cobra.Command {
	limit := 0
	c := &cobra.Command{
		Use: "record JOB", Short: "List the recorded runs of a job, newest first", Args: cobra.ExactArgs(1),
		Long: "List the runs of a job that this host has recorded, for compare and replay. The host records runs if record\n" +
			"is set under [handlers.JOB].",
		RunE: func(c *cobra.Command, args []string) error { return g.listRecorded(c.OutOrStdout(), args[0], limit) },
	}
	c.Flags().IntVarP(&limit, "limit", "n", 20, "at most this `number`; 0 means all")
	return c
}

func (g *globals) listRecorded(out io.Writer, job string, limit int) error {
	c, err := g.load()
	if err != nil {
		return err
	}
	var runs []recordedRun
	for r, err := range records.Read(records.Dir(c), job) {
		if err != nil {
			return fail(exitUsage, "", err)
		}
		runs = append(runs, recordedRun{r.RunID, r.ID, time.Unix(0, r.Began).UTC(), r.End.Word(), len(r.Calls), r.End.Text})
		if limit > 0 && len(runs) > limit {
			runs = runs[1:]
		}
	}
	if len(runs) == 0 {
		return nothingRecorded(job)
	}
	slices.Reverse(runs)
	if g.json {
		return jsonLines(out, runs)
	}
	return table(out, "RUN BEGAN OUTCOME CALLS ID ERROR", func(add func(...any)) {
		for _, r := range runs {
			add(r.Run, clock(r.At), r.Outcome, r.Calls, printable(r.ID), orDash(firstLine(r.Error)))
		}
	})
}

func nothingRecorded(job string) error {
	hint := fmt.Sprintf("set record = { share = 0.01 } under [handlers.%s], and let the host run for a while", job)
	return fail(exitUsage, hint, fmt.Errorf("no messages of %s were recorded", job))
}
