package main

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
)

func newSchedules(g *globals) *cobra.Command {
	c := &cobra.Command{
		Use: "schedules", Short: "Show when schedules send messages, and what became of the last ones", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			s, done, err := g.connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			all, err := s.Schedules(c.Context())
			if err != nil {
				return err
			}
			if err := printSchedules(c.OutOrStdout(), g.json, all); err != nil {
				return err
			}
			for _, one := range all {
				if one.Error != "" {
					fmt.Fprintf(os.Stderr, "guesthand: schedule %s: %s\n", one.Schedule, one.Error)
					err = &exitError{code: exitUnreachable}
				}
			}
			return err
		},
	}
	c.AddCommand(&cobra.Command{
		Use: "run NAME", Short: "Send the message of a schedule now", Args: cobra.ExactArgs(1),
		Long: "Send the message of a schedule now. The schedule's own times stay as they are.",
		RunE: func(c *cobra.Command, args []string) error {
			s, done, err := g.connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			id, err := s.RunSchedule(c.Context(), args[0])
			if err != nil {
				return err
			}
			if g.json {
				return jsonLine(c.OutOrStdout(), map[string]string{"id": id})
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), id)
			return err
		},
	})
	return c
}

func printSchedules(w io.Writer, asJSON bool, all []host.ScheduleStatus) error {
	if asJSON {
		return jsonLines(w, all)
	}
	return table(w, "SCHEDULE TIMES QUEUE JOB NEXT LAST OUTCOME", func(add func(...any)) {
		for _, s := range all {
			last, next := "-", "-"
			if !s.Last.IsZero() {
				last = clock(s.Last)
			}
			if !s.Next.IsZero() {
				next = clock(s.Next)
			}
			add(s.Schedule, s.Times, s.Queue, s.Job, next, last, orDash(s.Outcome))
		}
	})
}
