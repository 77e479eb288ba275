package operate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// canaryLineEvery is the least time between two lines about a canary's progress.
const canaryLineEvery = time.Second

// NewCanary returns the command `canary`.
func NewCanary(g *cli.Globals) *cobra.Command {
	var accept, reject bool
	var timeout string
	c := &cobra.Command{
		Use: "canary JOB", Short: "Follow the canary of a job, or decide about it",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completeJob(g),
		Long: "Follow the running or last canary of a job, which `guesthand deploy --canary` has begun. The exit status is 0\n" +
			"when the canary has taken over on all hosts, and 1 when it is rolled back. With --accept or --reject, end the\n" +
			"canary now; then the exit status is 0 when all hosts have followed.",
		Example: "  guesthand canary resize\n  guesthand canary resize --accept",
		RunE: func(c *cobra.Command, args []string) error {
			if accept && reject {
				return cli.Fail(cli.ExitUsage, "", errors.New("--accept and --reject contradict each other; use one of them"))
			}
			return withRollout(c.Context(), g, args[0], timeout, func(ctx context.Context, r *rollout) error {
				if accept || reject {
					change, err := r.client.Shipping().Decide(ctx, r.job, "", accept)
					if err != nil {
						return r.explain(ctx, err)
					}
					err = r.awaitHosts(ctx, change.Version)
					r.canary = r.seen.Canary
					return r.report(ctx, g, c.OutOrStdout(), err)
				}
				latest, err := r.latestCanary(c.Context()) // without the timeout, whose text says that a canary runs
				if err != nil {
					return err
				}
				return r.report(ctx, g, c.OutOrStdout(), r.followCanary(ctx, latest.ID, latest.Version))
			})
		},
	}
	c.Flags().BoolVar(&accept, "accept", false, "let the canary take over as soon as all hosts have loaded it")
	c.Flags().BoolVar(&reject, "reject", false, "roll the canary back now")
	c.Flags().StringVar(&timeout, "timeout", canaryTimeout, "the longest `duration` to wait")
	return c
}

// canaryFlags are the flags with which deploy begins a canary.
type canaryFlags struct {
	share, patience     string
	successes, failures int
}

func (f *canaryFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.share, "canary", "", "first give the version only this `share` of the messages, such as 10%")
	c.Flags().IntVar(&f.successes, "successes", shipping.DefaultSuccesses,
		"the canary takes over after this `number` of successful messages; 0 leaves that to you")
	c.Flags().IntVar(&f.failures, "failures", shipping.DefaultFailures,
		"the canary is rolled back after this `number` of messages that fail only on it; 0 leaves that to you")
	c.Flags().StringVar(&f.patience, "patience", "",
		"a run of the canary hangs after this `duration` (default five times the old version's slow runs, and at least 10s)")
}

// rules returns nil if the flags ask for no canary.
func (f canaryFlags) rules(c *cobra.Command) (*record.Rules, error) {
	if !c.Flags().Changed("canary") {
		if c.Flags().Changed("successes") || c.Flags().Changed("failures") || c.Flags().Changed("patience") {
			return nil, errors.New("--successes, --failures and --patience are for a canary; add --canary 10%")
		}
		return nil, nil
	}
	number, marked := strings.CutSuffix(f.share, "%") // a bare 0.5 could mean a half, or half a percent
	percent, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	switch {
	case !marked || err != nil:
		return nil, fmt.Errorf("canary: %q is not a share; write it with a percent sign, such as 10%% or 0.5%%", f.share)
	case !(percent > 0 && percent <= 100):
		return nil, fmt.Errorf("canary: %q must be more than 0%% and at most 100%%", f.share)
	case f.successes < 0 || f.failures < 0:
		return nil, errors.New("--successes and --failures cannot be negative; 0 leaves the decision to you")
	}
	var patience time.Duration
	if c.Flags().Changed("patience") {
		if patience, err = cli.Positive("patience", f.patience); err != nil {
			return nil, err
		}
		patience = max(patience, time.Millisecond)
	}
	return &record.Rules{Percent: percent, Successes: f.successes, Failures: f.failures, PatienceMS: int(patience.Milliseconds())}, nil
}

// latestCanary returns the job's running or last canary.
func (r *rollout) latestCanary(ctx context.Context) (*record.Canary, error) {
	all, err := versionsOf(ctx, r.client, r.job)
	if err == nil && all.Canary == nil {
		err = cli.Fail(cli.ExitNotFine, "begin one with: guesthand deploy FILE --canary 10%", fmt.Errorf("%s has had no canary", r.job))
	}
	return all.Canary, err
}

// followCanary shows the progress of a canary until its end. It returns nil when the canary's version serves on all hosts.
func (r *rollout) followCanary(ctx context.Context, id string, version int) error {
	var shown string
	var shownAt time.Time
	ended, err := r.watch(ctx, func() bool {
		c := r.seen.Canary
		if c == nil || c.ID != id {
			return !r.uncertain()
		}
		r.canary = c
		if c.State != record.Running {
			return true
		}
		r.noteUnreached()
		if c.Judge(c.Counts) == record.Accepted {
			for _, h := range r.hostsIn(shipping.Loading) {
				r.note("the canary takes over when host %s has loaded it", h.Worker)
			}
		}
		if !r.uncertain() && len(r.hostsIn(shipping.Loading))+len(r.hostsIn(shipping.Refused)) == 0 {
			r.note("the hosts have loaded the canary") // until then, a replayed dead letter may run on the old version
		}
		if r.uncertain() { // the counts are missing
			r.note("cannot see the canary's progress, trying again: %s", r.seen.Incomplete)
		} else if line := canaryLine(c); line != shown && time.Since(shownAt) >= canaryLineEvery {
			fmt.Fprintln(os.Stderr, line)
			shown = line
			shownAt = time.Now()
		}
		return false
	})
	overtaken := r.seen.Canary == nil || r.seen.Canary.ID != id
	switch {
	case err != nil:
		return err
	case !ended:
		return cli.Fail(cli.ExitNotFine, fmt.Sprintf("follow it with: guesthand canary %s; end it by adding --accept or --reject", r.job),
			fmt.Errorf("the canary of %s had not ended %s, and goes on", r.job, r.stoppedWhy(ctx)))
	case overtaken && r.seen.Serving != version:
		return cli.Fail(cli.ExitNotFine, r.seeVersions(),
			fmt.Errorf("the canary of %s has ended, and its version %d does not serve; another canary has begun since", r.job, version))
	case overtaken: // it was accepted, and only the later canary is known now
		r.canary = nil
	case r.canary.State == record.Rejected:
		return r.errRolledBack()
	default:
		r.note("%s", canaryLine(r.canary))
	}
	return r.awaitHosts(ctx, version)
}

func (r *rollout) errRolledBack() error {
	hint := ""
	if r.seen.Serving != 0 {
		hint = fmt.Sprintf("version %d (%s) serves", r.seen.Serving, cli.Short(digestIn(r.seen, r.seen.Serving)))
	}
	return cli.Fail(cli.ExitNotFine, hint, errors.New(canaryLine(r.canary)+lastFailure(r.canary)))
}

// canaryLine describes a canary in one line that is safe for a terminal.
func canaryLine(c *record.Canary) string {
	switch c.State {
	case record.Accepted:
		return cli.Printable(fmt.Sprintf("the canary of version %d was accepted: %s", c.Version, c.Reason))
	case record.Rejected:
		return cli.Printable(fmt.Sprintf("the canary of version %d was rolled back: %s", c.Version, c.Reason))
	}
	line := fmt.Sprintf("the canary of version %d gets %v%% of the messages: %s succeeded, %s failed",
		c.Version, c.Percent, outOf(c.Succeeded, c.Successes), outOf(c.Failed, c.Failures))
	if c.FailedBoth > 0 {
		line += fmt.Sprintf(", and %d failed on both versions", c.FailedBoth)
	}
	return line
}

// outOf shows a count with the limit at which the hosts decide, if there is one.
func outOf(count, limit int) string {
	if limit == 0 {
		return strconv.Itoa(count)
	}
	return fmt.Sprintf("%d of %d", count, limit)
}

// lastFailure returns a further line about the latest message that has failed on a canary, or "".
func lastFailure(c *record.Canary) string {
	if c.Failed == 0 {
		return ""
	}
	return "\n" + cli.Printable(fmt.Sprintf("the last failure was message %s: %s", c.Message, c.Error))
}
