package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

type cohortService interface {
	host.Service
	host.CohortService
	cohorts.Deleter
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
				add(m.Number, m.State, cli.OrDash(m.Job), cli.OrDash(m.ID),
					cli.FirstLine(cmp.Or(causes.Summary(m.Error), m.Error, m.Result, m.Reason, "-")))
			}
			return nil
		})
	})
	return errors.Join(failed, err)
}

func awaitNamedCohort(c *cobra.Command, g *cli.Globals, args []string, timeout string) error {
	if len(args) == 0 {
		return cli.Fail(cli.ExitUsage, "", errors.New("--wait needs the id of a cohort"))
	}
	longest, err := cli.Positive("timeout", timeout)
	if err != nil {
		return err
	}
	return withCohorts(c.Context(), g, func(s cohortService) error {
		found, err := s.Cohort(c.Context(), args[0])
		if err != nil {
			return err
		}
		if err := requireHost(g, s, found.Queue); err != nil {
			return err
		}
		return awaitCohort(c.Context(), g, c.OutOrStdout(), s, found, longest)
	})
}

// awaitCohort shows a cohort's progress until it ends, and then prints the result of its closing message. It fails unless
// everything has succeeded.
func awaitCohort(ctx context.Context, g *cli.Globals, out io.Writer, s cohortService, c host.Cohort, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := followCohort(waiting, s, c)
	fmt.Fprintf(os.Stderr, "the cohort is %s: %d succeeded, %d dead, %d cancelled, %d waiting\n",
		c.State, c.Succeeded, c.Dead, c.Cancelled, c.Waiting)
	if err != nil {
		if waiting.Err() != nil {
			err = errors.New("stopped waiting for the cohort")
		}
		return cli.Fail(cli.ExitUnreachable, "it goes on; see: guesthand cohorts "+c.ID, err)
	}
	if c.Reason != "" {
		fmt.Fprintln(os.Stderr, "note: the cohort has no closing message, because its customer was erased")
	}
	w, noLedger := closingWaiter(ctx, g, s, c.Queue)
	if c.ClosingID != "" && noLedger != nil {
		fmt.Fprintf(os.Stderr, "note: cannot wait for the closing message: %v\n", noLedger)
	}
	hasResult := c.ClosingID != "" && noLedger == nil
	if g.JSON || !hasResult {
		if err := printCohortID(g, out, c); err != nil {
			return err
		}
	}
	if hasResult {
		if err := printFate(waiting, g, out, w, c.ClosingID, timeout); err != nil {
			return err
		}
	}
	if c.Succeeded < c.Total {
		advice := "see: guesthand cohorts members " + c.ID
		if c.Succeeded+c.Dead == c.Total {
			advice += " --state dead"
		}
		return cli.Fail(cli.ExitNotFine, advice, fmt.Errorf("%d of %d members have not succeeded", c.Total-c.Succeeded, c.Total))
	}
	if c.State != "done" {
		return cli.ErrNotFine
	}
	return nil
}

// closingWaiter returns what waits for a closing message. A token that only sends may do that, although it may not list runs.
func closingWaiter(ctx context.Context, g *cli.Globals, s cohortService, queue string) (*waiter, error) {
	w := &waiter{s: s, queue: queue, ledger: true}
	_, err := s.Runs(ctx, ledger.Filter{Limit: 1})
	if refused, ok := errors.AsType[*admin.RemoteError](err); ok && refused.Status == http.StatusForbidden {
		w.sender, _ = s.(*admin.Client)
		return w, nil
	}
	if keepsResults(g, err) {
		return w, nil
	}
	return w, err
}

// followCohort returns when a cohort has ended, or only its dead letters hold it.
func followCohort(ctx context.Context, s cohortService, c host.Cohort) (host.Cohort, error) {
	p := cli.NewProgress("ended")
	defer p.End()
	for c.Ended.IsZero() && (c.Waiting > 0 || c.State == "open") {
		p.At(c.Total-c.Waiting, c.Total)
		if !clock.Sleep(ctx, batchTick) {
			return c, ctx.Err()
		}
		next, err := s.Cohort(ctx, c.ID)
		if err != nil {
			return c, err
		}
		c = next
	}
	return c, nil
}

// countingFlags are the flags of `send` for cohorts.
type countingFlags struct {
	cohort string
	open   cohortFlags
}

// countingNames are those of them that must not be empty.
var countingNames = []string{"cohort", "then"}

func (f *countingFlags) addTo(c *cobra.Command) {
	c.Flags().StringVar(&f.cohort, "cohort", "", "add the messages to the open cohort with this `ID`")
	f.open.addTo(c)
}

// counts reports whether the command sends members of a cohort.
func (f sendFlags) counts() bool { return f.cohort != "" || f.opens() }

// opens reports whether the command opens a cohort. Waiting for many messages needs one.
func (f sendFlags) opens() bool {
	return f.open != cohortFlags{} || (f.wait && f.lines != "")
}

func (f sendFlags) checkCounting() error {
	switch {
	case f.key != "":
		return errors.New("--key works for one message outside a cohort")
	case f.cohort != "" && (f.opens() || f.wait):
		return errors.New("--cohort adds to a cohort that is open already; leave out --then, --hold, --name, --expire and --wait")
	}
	return nil
}

// sendCounted sends the messages as members of a cohort.
func (b *bulk) sendCounted(ctx context.Context, f sendFlags, timeout time.Duration) error {
	s := b.s.(cohortService)
	if !f.opens() {
		return b.sendMembers(ctx, s, f.cohort)
	}
	c, err := b.sendAsCohort(ctx, s, f)
	if err != nil {
		return err
	}
	if f.wait {
		return awaitCohort(ctx, b.g, b.out, s, c, timeout)
	}
	return printCohortID(b.g, b.out, c)
}

func (b *bulk) sendMembers(ctx context.Context, s cohortService, id string) error {
	b.atOnce = func(ctx context.Context, batch []drivers.Message) error {
		_, err := s.AddMembers(ctx, id, host.NewMembers{Queue: b.queue, Messages: batch})
		return err
	}
	return b.send(ctx)
}

// sendAsCohort opens, fills and seals a cohort.
func (b *bulk) sendAsCohort(ctx context.Context, s cohortService, f sendFlags) (c host.Cohort, err error) {
	if b.total > host.MaxMembers {
		return c, cli.Fail(cli.ExitUsage, "nothing was sent", fmt.Errorf("%d messages, but a cohort has at most %d members", b.total, host.MaxMembers))
	}
	if f.wait {
		if err := requireHost(b.g, s, b.queue); err != nil {
			return c, err
		}
	}
	name := b.model.Job
	if f.lines != "" && f.lines != "-" {
		name = drivers.Abridge(cli.Printable(filepath.Base(f.lines)), drivers.MaxName)
	}
	f.open.name = cmp.Or(f.open.name, name)
	if c, err = f.open.open(ctx, b.g, s, b.queue, f.priority); err != nil {
		return c, fmt.Errorf("%w; nothing was sent", err)
	}
	id := c.ID
	if err = b.sendMembers(ctx, s, id); err == nil {
		c, err = s.SealCohort(ctx, id)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "guesthand: the cohort is not sealed; send what is missing with --cohort %[1]s, "+
			"and then run: guesthand cohorts seal %[1]s\n", id)
	}
	return c, err
}
