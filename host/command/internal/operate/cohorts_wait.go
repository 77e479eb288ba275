package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/ledger"
)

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
		if !cli.SleepFor(ctx, batchTick) {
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
