package operate

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
)

// NewUsage returns the command `usage`.
func NewUsage(g *cli.Globals) *cobra.Command {
	var q meter.Query
	var when period
	c := &cobra.Command{
		Use: "usage", Short: "Show the processor time of jobs and customers on all hosts", Args: cobra.NoArgs,
		Long: "Show the processor time of jobs and customers on all hosts, by default for this month. Months and times are in UTC.\n" +
			"There are sums for whole hours, and after a week for whole days. A period that does not fit them is widened, with a\n" +
			"note. The exit status is 1 if a host did not answer.",
		Example: "  guesthand usage --month last --by customer --json\n  guesthand usage --since 24h --by job",
		RunE: func(c *cobra.Command, _ []string) error {
			q.Since, q.Until = when.since, when.until
			if err := q.Validate(); err != nil {
				return cli.Fail(cli.ExitUsage, "", fmt.Errorf("--%w", err))
			}
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			metered, ok := s.(usage.Service)
			if !ok {
				return errors.New("this host does not measure processor time")
			}
			report, err := metered.Usage(c.Context(), q)
			if err != nil {
				return err
			}
			if g.JSON {
				err = printUsageJSON(c.OutOrStdout(), report)
			} else {
				err = printUsage(c.OutOrStdout(), report, q.Groupings())
			}
			return errors.Join(err, noteOnUsage(c.ErrOrStderr(), report))
		},
	}
	fl := c.Flags()
	fl.StringVar(&q.Month, "month", "", "the calendar `month`: 2026-01, this or last")
	when.addFlags(c, "usage")
	fl.StringVar(&q.By, "by", "job,customer", "one line for each of these `groups`: day, queue, job, customer or plan, or several with commas")
	fl.StringVar(&q.Queue, "queue", "", "only runs in this `queue`")
	fl.StringVar(&q.Job, "job", "", "only this `job`")
	fl.StringVar(&q.Customer, "customer", "", "only this `customer`")
	return c
}

func printUsageJSON(w io.Writer, r meter.Report) error {
	type line struct {
		Since   time.Time `json:"since"`
		Until   time.Time `json:"until"`
		Widened bool      `json:"widened,omitempty"`
		meter.Item
	}
	lines := make([]line, len(r.Items))
	for i, item := range r.Items {
		lines[i] = line{r.Since, r.Until, r.Widened, item}
	}
	return cli.JSONLines(w, lines)
}

func printUsage(w io.Writer, r meter.Report, by []string) error {
	seconds := func(ms float64) string { return fmt.Sprintf("%.3f", ms/1000) }
	heads := strings.ToUpper(strings.Join(by, " ")) + " RUNS CPU-SECONDS OUTSIDE-RUNS"
	hasStarts := r.Total.HostStartsMS > 0
	if hasStarts {
		heads += " HOST-STARTS"
	}
	err := cli.Table(w, heads, func(add func(...any)) {
		for _, item := range r.Items {
			names := map[string]string{"day": item.Day, "queue": item.Queue, "job": item.Job, "customer": item.Customer, "plan": item.Plan}
			if _, marked := ownership.CutFormer(item.Customer); item.Erased && !marked {
				column := by[len(by)-1]
				if item.Customer != "" {
					column = "customer"
				}
				names[column] = ownership.Former(cli.OrDash(names[column]))
			}
			var cells []any
			for _, grouping := range by {
				cells = append(cells, cli.OrDash(names[grouping]))
			}
			cells = append(cells, item.Runs, seconds(item.CPUMS), seconds(item.OutsideMS))
			if hasStarts {
				cells = append(cells, seconds(item.HostStartsMS))
			}
			add(cells...)
		}
	})
	if err != nil {
		return err
	}
	const layout = "2006-01-02 15:04"
	_, err = fmt.Fprintf(w, "\nfrom %s until %s UTC: %s CPU seconds, runs: %d\n", r.Since.Format(layout), r.Until.Format(layout),
		seconds(r.Total.CPUMS), r.Total.Runs)
	return err
}

// noteOnUsage names what a report lacks, or has in excess. It returns an error if a later report may have more.
func noteOnUsage(w io.Writer, r meter.Report) error {
	if r.Widened {
		fmt.Fprintf(w, "note: the period is widened, to run from %s until %s, because there are sums only for whole hours, "+
			"and after a week for whole days\n", r.Since.Format(time.RFC3339), r.Until.Format(time.RFC3339))
	}
	for _, c := range r.CutShort {
		fmt.Fprintf(w, "note: host %s has ended abruptly, so its usage after %s is missing\n", cli.Printable(c.Host), c.After.Format(time.RFC3339))
	}
	for _, broker := range r.Unshared {
		fmt.Fprintf(w, "note: other hosts at broker %s are missing, because it cannot store their usage; name one that can under [store]\n", broker)
	}
	if len(r.Silent) > 0 {
		return fmt.Errorf("the sums may be too low: no answer from %s", cli.Printable(strings.Join(r.Silent, ", ")))
	}
	return nil
}
