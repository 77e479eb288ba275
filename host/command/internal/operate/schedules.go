package operate

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// NewSchedules returns the command `schedules`.
func NewSchedules(g *cli.Globals) *cobra.Command {
	var customer, job string
	c := &cobra.Command{
		Use: "schedules", Short: "List, make and pause schedules", Args: cobra.NoArgs,
		RunE: g.Connected(func(c *cobra.Command, _ []string, s host.Service) error {
			all, err := s.Schedules(c.Context())
			if err != nil {
				return err
			}
			all = slices.DeleteFunc(all, func(s host.ScheduleStatus) bool {
				return cmp.Or(customer, s.Customer) != s.Customer || cmp.Or(job, s.Job) != s.Job
			})
			if err := printSchedules(c.OutOrStdout(), g.JSON, all); err != nil {
				return err
			}
			for _, one := range all {
				if one.Error != "" {
					fmt.Fprintf(os.Stderr, "guesthand: schedule %s: %s\n", one.Schedule, one.Error)
					err = cli.Fail(cli.ExitUnreachable, "", nil)
				}
			}
			return err
		}),
	}
	c.Flags().StringVar(&customer, "customer", "", "only the schedules of this `customer`")
	c.Flags().StringVar(&job, "job", "", "only the schedules of this `job`")
	c.AddCommand(newScheduleSet(g), newScheduleCall(g, "show", http.MethodGet, "", "Show a stored schedule, with its next times"),
		newScheduleCall(g, "pause", http.MethodPost, "/pause", "Let a stored schedule send nothing"),
		newScheduleCall(g, "resume", http.MethodPost, "/resume", "Let a paused schedule go on with its next time"),
		newScheduleCall(g, "remove", http.MethodDelete, "", "Remove a stored schedule"))
	c.AddCommand(&cobra.Command{
		Use: "run NAME", Short: "Send the message of a schedule now", Args: cobra.ExactArgs(1),
		Long: "Send the message of a schedule now. The schedule's own times stay as they are.",
		RunE: g.Connected(func(c *cobra.Command, args []string, s host.Service) error {
			id, err := s.RunSchedule(c.Context(), args[0])
			if err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), map[string]string{"id": id})
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), id)
			return err
		}),
	})
	return c
}

func printSchedules(w io.Writer, asJSON bool, all []host.ScheduleStatus) error {
	if asJSON {
		return cli.JSONLines(w, all)
	}
	return cli.Table(w, "SCHEDULE TIMES QUEUE JOB NEXT LAST OUTCOME", func(add func(...any)) {
		for _, s := range all {
			last, next := "-", "-"
			if !s.Last.IsZero() {
				last = cli.Clock(s.Last)
			}
			if !s.Next.IsZero() {
				next = cli.Clock(s.Next)
			}
			if !s.Paused.IsZero() {
				next = "paused"
			} else if s.Held != "" {
				next = "held: " + s.Held
			}
			if s.Skipped > 0 {
				last += fmt.Sprintf(" (%d skipped since)", s.Skipped)
			}
			add(s.Schedule, s.Times, s.Queue, s.Job, next, last, cli.OrDash(s.Outcome))
		}
	})
}
