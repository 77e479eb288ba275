package author

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// RecordedRun is a line of `guesthand record`.
type RecordedRun struct {
	Run     string    `json:"run"`
	ID      string    `json:"id"`
	At      time.Time `json:"at"`
	Outcome string    `json:"outcome"`
	Calls   int       `json:"calls"`
	Error   string    `json:"error"`
}

// NewRecord returns the command `record`.
func NewRecord(g *cli.Globals) *cobra.Command {
	limit := 0
	c := &cobra.Command{
		Use: "record JOB", Short: "List the recorded runs of a job, newest first", Args: cobra.ExactArgs(1),
		Long: "List the runs of a job that this host has recorded, for compare and replay. The host records runs if record\n" +
			"is set under [handlers.JOB].",
		RunE: func(c *cobra.Command, args []string) error { return listRecorded(g, c.OutOrStdout(), args[0], limit) },
	}
	c.Flags().IntVarP(&limit, "limit", "n", 20, "at most this `number`; 0 means all")
	return c
}

func listRecorded(g *cli.Globals, out io.Writer, job string, limit int) error {
	c, err := g.Load()
	if err != nil {
		return err
	}
	var runs []RecordedRun
	for r, err := range records.Read(records.Dir(c), job) {
		if err != nil {
			return cli.Fail(cli.ExitUsage, "", err)
		}
		runs = append(runs, RecordedRun{r.RunID, r.ID, time.Unix(0, r.Began).UTC(), r.End.Word(), len(r.Calls), r.End.Text})
		if limit > 0 && len(runs) > limit {
			runs = runs[1:]
		}
	}
	if len(runs) == 0 {
		return nothingRecorded(job)
	}
	slices.Reverse(runs)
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
	hint := fmt.Sprintf("set record = { share = 0.01 } under [handlers.%s], and let the host run for a while", job)
	return cli.Fail(cli.ExitUsage, hint, fmt.Errorf("no messages of %s were recorded", job))
}
