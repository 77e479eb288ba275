package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/service"
)

type cohortService interface {
	host.Service
	host.CohortService
	service.CohortDeleter
}

func withCohorts(ctx context.Context, g *cli.Globals, f func(cohortService) error) error {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	return f(s.(cohortService))
}

// refusal reports whether a request has surely sent nothing.
func refusal(err error) bool {
	var remote *admin.RemoteError
	return drivers.Refused(err) || errors.Is(err, drivers.ErrNotFound) || errors.Is(err, host.ErrCohortClosed) ||
		errors.As(err, new(*host.UnknownQueueError)) || (errors.As(err, &remote) && remote.Status < 500)
}

// NewCohorts returns the command `cohorts`.
func NewCohorts(g *cli.Globals) *cobra.Command {
	var wait bool
	var timeout string
	c := &cobra.Command{
		Use: "cohorts [ID]", Short: "Show how far cohorts of messages are; open, seal, cancel or delete one", Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if wait {
				return awaitNamedCohort(c, g, args, timeout)
			}
			if len(args) == 1 {
				return showCohort(c, g, args[0], cohortService.Cohort)
			}
			return withCohorts(c.Context(), g, func(s cohortService) error {
				all, err := s.Cohorts(c.Context())
				if err != nil {
					return err
				}
				return printCohorts(g, c.OutOrStdout(), all...)
			})
		},
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait until the cohort has ended, and print the result of its closing message")
	c.Flags().StringVar(&timeout, "timeout", "5m", "the longest `duration` to wait")
	change := func(use, short string, call cohortCall) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, Args: cobra.ExactArgs(1),
			RunE: func(c *cobra.Command, args []string) error { return showCohort(c, g, args[0], call) }}
	}
	c.AddCommand(newMembers(g), newOpenCohort(g),
		change("seal ID", "Let a cohort end when its members have; only they can add more", cohortService.SealCohort),
		change("cancel ID", "End a cohort's waiting members without a run", cohortService.CancelCohort),
		change("delete ID", "Remove a cohort that has ended, with the results of its members", cohortService.DeleteCohort))
	return c
}

type cohortCall func(s cohortService, ctx context.Context, id string) (host.Cohort, error)

func showCohort(c *cobra.Command, g *cli.Globals, id string, call cohortCall) error {
	return withCohorts(c.Context(), g, func(s cohortService) error {
		found, err := call(s, c.Context(), id)
		if err != nil {
			return err
		}
		return printCohorts(g, c.OutOrStdout(), found)
	})
}

func printCohorts(g *cli.Globals, out io.Writer, all ...host.Cohort) error {
	if g.JSON {
		return cli.JSONLines(out, all)
	}
	return cli.Table(out, "ID STATE TOTAL WAITING SUCCEEDED DEAD CANCELLED OPENED THEN NAME", func(add func(...any)) {
		for _, c := range all {
			add(c.ID, c.State, c.Total, c.Waiting, c.Succeeded, c.Dead, c.Cancelled, cli.Clock(c.Opened), cli.OrDash(c.Then), cli.OrDash(c.Name))
		}
	})
}

func printCohortID(g *cli.Globals, out io.Writer, c host.Cohort) error {
	if g.JSON {
		return cli.JSONLine(out, c)
	}
	_, err := fmt.Fprintln(out, c.ID)
	return err
}

// cohortFlags describe a new cohort.
type cohortFlags struct {
	then, name, expire string
	hold               bool
}

func (f *cohortFlags) addTo(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.then, "then", "", "count the messages as a cohort, and run this `JOB` when all have ended")
	fl.BoolVar(&f.hold, "hold", false, "the cohort also waits until its dead letters are replayed or dropped")
	fl.StringVar(&f.name, "name", "", "the cohort's `name` in lists")
	fl.StringVar(&f.expire, "expire", "", "the `duration` after which the cohort ends in any case (default 7d)")
}

func (f cohortFlags) open(ctx context.Context, g *cli.Globals, s cohortService, queue, priority string) (c host.Cohort, err error) {
	settings := host.CohortSettings{Name: f.name, Hold: f.hold}
	if f.expire != "" {
		if settings.Timeout, err = cli.Positive("expire", f.expire); err != nil {
			return c, err
		}
	}
	then := drivers.Message{Job: f.then, Priority: priority}
	c, err = s.OpenCohort(ctx, host.NewCohort{CohortSettings: settings, Queue: queue, Then: then})
	if refusal(err) {
		return c, cli.Fail(cli.ExitUsage, "", err)
	}
	if err == nil && f.then != "" {
		noteHandler(ctx, g, s, queue, f.then, "the closing message will need it")
	}
	return c, err
}

func newOpenCohort(g *cli.Globals) *cobra.Command {
	var f cohortFlags
	var priority string
	c := &cobra.Command{
		Use: "open QUEUE", Short: "Open a cohort and print its id, for send --cohort", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return withCohorts(c.Context(), g, func(s cohortService) error {
				opened, err := f.open(c.Context(), g, s, args[0], priority)
				if err != nil {
					return err
				}
				return printCohortID(g, c.OutOrStdout(), opened)
			})
		},
	}
	f.addTo(c)
	c.Flags().StringVar(&priority, "priority", "", "the `level` of the closing message: high, normal or low (default: that of its job)")
	return c
}

func newMembers(g *cli.Globals) *cobra.Command {
	var f host.MemberFilter
	c := &cobra.Command{
		Use: "members ID", Short: "List a cohort's members with their results or errors", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return withCohorts(c.Context(), g, func(s cohortService) error {
				return printMembers(c.Context(), g, c.OutOrStdout(), s, args[0], f)
			})
		},
	}
	c.Flags().StringVar(&f.State, "state", "", "only members in this `state`: waiting, succeeded, dead or cancelled")
	return c
}

func printMembers(ctx context.Context, g *cli.Globals, out io.Writer, s cohortService, id string, f host.MemberFilter) error {
	each := func(show func(host.Members) error) error {
		for {
			part, err := s.Members(ctx, id, f)
			if err != nil {
				return err
			}
			if err := show(part); err != nil || part.Next == 0 {
				return err
			}
			f.From = part.Next
		}
	}
	if g.JSON {
		return each(func(part host.Members) error { return cli.JSONLines(out, part.Items) })
	}
	var failed error
	err := cli.Table(out, "NUMBER STATE JOB ID RESULT", func(add func(...any)) {
		failed = each(func(part host.Members) error {
			for _, m := range part.Items {
				add(m.Number, m.State, cli.OrDash(m.Job), cli.OrDash(m.ID), cli.FirstLine(cmp.Or(causes.Summary(m.Error), m.Error, m.Result, "-")))
			}
			return nil
		})
	})
	return errors.Join(failed, err)
}
