package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config/times"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

type runsFlags struct {
	filter ledger.Filter
	period
	timeout, tree                     string
	longest                           time.Duration // the parsed timeout
	follow, waiting, unfinished, wait bool
	here                              bool
}

// NewRuns returns the command `runs`.
func NewRuns(g *cli.Globals) *cobra.Command {
	var f runsFlags
	c := &cobra.Command{
		Use: "runs", Short: "Show the runs of messages on all hosts, newest first", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if f.filter.Deep = c.Flag("search").Changed; f.filter.Deep && strings.TrimSpace(f.filter.Text) == "" {
				return cli.Fail(cli.ExitUsage, "", errors.New("--search must not be empty"))
			}
			if c.Flag("tree").Changed {
				return showTree(c, g, trees.Query{ID: f.tree, Queue: f.filter.Queue, Job: f.filter.Job})
			}
			if err := f.validate(); err != nil {
				return err
			}
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			if f.here {
				s = onlyHere{s}
			}
			f.filter = searchWithin(c.Context(), g, s, f.filter)
			switch out := c.OutOrStdout(); {
			case f.waiting, f.unfinished:
				return waiting(c.Context(), g, out, s, f.filter, f.unfinished)
			case f.wait:
				return await(c.Context(), g, out, s, f.filter.Queue, f.filter.ID, f.longest)
			case f.follow:
				return Follow(c.Context(), g, out, s, f.filter)
			default:
				return printRuns(c.Context(), g, out, s, f.filter)
			}
		},
	}
	fl := c.Flags()
	fl.StringVar(&f.filter.Queue, "queue", "", "only this `queue`")
	fl.StringVar(&f.filter.Job, "job", "", "only this `job`")
	fl.StringVar(&f.filter.Outcome, "outcome", "", "only this `outcome`: "+strings.Join(append(abi.Words(), ledger.Merged), ", "))
	fl.StringVar(&f.filter.ID, "id", "", "only the message with this `id`, which may be Celery's")
	fl.StringVar(&f.tree, "tree", "", "everything that follows from a message: give the `id` of any message in it, or the tree's own id")
	fl.StringVar(&f.filter.Customer, "customer", "", "only the messages of this `customer`")
	fl.StringVar(&f.filter.Text, "search", "", "only runs with this `text` in their payload, headers, log, result, error, id or idempotency key, in any case")
	f.period.addFlags(c, "runs that ended")
	fl.BoolVar(&f.unfinished, "unfinished", false, "messages that are running or waiting, with the reason "+
		"(running, cancelled, paused, no-handler, delayed, retry, limit, budget, database, unique, debounce, turn)")
	fl.BoolVar(&f.waiting, "waiting", false, "like --unfinished, without running messages")
	fl.BoolVar(&f.wait, "wait", false, "wait until the message with this --id has ended, and print its result; "+
		"the exit status is 1 if it failed, and 3 if the wait timed out")
	fl.BoolVar(&f.here, "here", false, "only what this host knows")
	fl.StringVar(&f.timeout, "timeout", "5m", "the longest `duration` to wait")
	fl.BoolVarP(&f.follow, "follow", "f", false, "keep printing new runs, oldest first, until Ctrl-C")
	fl.IntVarP(&f.filter.Limit, "limit", "n", 100, "at most this `number`, up to 1000")
	return c
}

// meansSeconds reports whether a text is a number, but neither a date nor a Unix time. Scripts give such numbers to `runs --since`.
func meansSeconds(text string) bool {
	_, err := times.Read(text, time.Now())
	return err != nil && text != "" && strings.Trim(text, "0123456789") == ""
}

// validate checks and parses the flags.
func (f *runsFlags) validate() (err error) {
	ended := f.follow || f.period != (period{}) || f.filter.Outcome != "" || f.filter.Deep
	switch {
	case f.filter.Limit < 1:
		return cli.Fail(cli.ExitUsage, "", errors.New("--limit must be at least 1"))
	case (f.waiting || f.unfinished) && (ended || f.wait):
		return cli.Fail(cli.ExitUsage, "--unfinished and --waiting work with --queue, --job, --customer, --id and -n",
			errors.New("unfinished messages have no outcome yet"))
	case f.wait && (ended || f.filter.ID == ""):
		return cli.Fail(cli.ExitUsage, "write: guesthand runs --id ID --wait",
			errors.New("--wait needs the --id of one message, and no other filter"))
	}
	if err := f.filter.Validate(); err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	if meansSeconds(f.since) {
		f.since += "s"
	}
	if f.filter.Since, f.filter.Before, err = f.period.read(f.follow); err != nil {
		return err
	}
	f.longest, err = cli.Positive("timeout", f.timeout)
	return err
}

func printRuns(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, f ledger.Filter) error {
	all, err := s.AllRuns(ctx, f)
	if err != nil {
		return err
	}
	defer noteIncomplete(all.Silent, all.Missing)
	rows, kept := all.Items, false
	if len(rows) == 0 {
		rows, kept = withoutRuns(ctx, s, f)
	}
	switch {
	case g.JSON:
		return cli.JSONLines(out, rows)
	case kept:
		defer printKept(out, rows[0])
	case f.ID != "":
		defer printStory(ctx, out, s, rows)
	}
	heading := "FINISHED QUEUE JOB ATTEMPT FAILURES DELAYS OUTCOME CAUSE SETTLEMENT MS CPU-MS ID ERROR"
	several := slices.ContainsFunc(rows, func(r ledger.Row) bool { return r.Worker != rows[0].Worker })
	if several {
		heading = strings.Replace(heading, "ERROR", "HOST ERROR", 1)
	}
	if f.Deep {
		heading += "-OR-MATCH"
	} else if slices.ContainsFunc(rows, func(r ledger.Row) bool { return r.Awaits != "" }) {
		heading += "-OR-SIGNAL"
	}
	return cli.Table(out, heading, func(add func(...any)) {
		for _, r := range rows {
			cells := []any{cli.Clock(r.Finished), r.Queue, jobOf(r), r.Attempt, r.Failures, r.Delays, r.Outcome,
				cli.OrDash(r.Cause), r.Settlement, tookMS(r), cpuMS(r), r.ID}
			if several {
				cells = append(cells, cli.OrDash(r.Worker))
			}
			add(append(cells, cmp.Or(r.Match, remarkOf(r)))...)
		}
	})
}

// followTick is the interval at which --follow asks for new runs.
const followTick = 500 * time.Millisecond

// FollowPage is the number of runs in one answer. If more than maxFollow runs are new, --follow prints only the
// newest.
const (
	FollowPage = 1000
	maxFollow  = 100_000
)

// shownRun identifies a run that was printed.
type shownRun struct {
	id       string
	attempt  int
	finished time.Time
}

func shown(r ledger.Row) shownRun { return shownRun{r.ID, r.Attempt, r.Finished} }

// Follow prints runs in the order in which they end, until ctx ends.
func Follow(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, f ledger.Filter) error {
	seen := map[shownRun]bool{} // printed runs that the next answer may repeat
	var silent []string
	runs := func(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
		all, err := s.AllRuns(ctx, f)
		if !slices.Equal(all.Silent, silent) {
			silent = all.Silent
			noteSilent(silent)
		}
		return all.Items, err
	}
	rows, err := runs(ctx, f)
	for {
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		}
		now := map[shownRun]bool{}
		for _, r := range slices.Backward(rows) {
			at := shown(r)
			now[at] = true
			if seen[at] {
				continue
			}
			if err := printRun(g, out, r); err != nil {
				return err
			}
			// Ask from a little earlier on, because hosts write runs in batches and not quite in order. The clock of
			// the run's host may be ahead.
			later := r.Finished.Add(-2 * followTick)
			if latest := time.Now().Add(-2 * followTick); later.After(latest) {
				later = latest
			}
			f.Since = clock.Later(f.Since, later)
		}
		seen, f.Limit = now, FollowPage
		if !clock.Sleep(ctx, followTick) {
			return nil
		}
		rows, err = since(ctx, runs, f)
	}
}

// since returns all runs from f.Since on, newest first. It asks for one page after another.
func since(ctx context.Context, runs func(context.Context, ledger.Filter) ([]ledger.Row, error), f ledger.Filter) (all []ledger.Row, err error) {
	had := map[shownRun]bool{}
	for {
		page, err := runs(ctx, f)
		if err != nil {
			return nil, err
		}
		before := len(all)
		for _, r := range page {
			if at := shown(r); !had[at] {
				had[at], all = true, append(all, r)
			}
		}
		if len(page) < f.Limit || len(all) == before || len(all) > maxFollow {
			return all, nil
		}
		f.Before = page[len(page)-1].Finished.Add(1) // again with the runs that ended at the same moment
	}
}

// onlyHere leaves out what other hosts know.
type onlyHere struct{ host.Service }

// AllRuns implements host.Service.
func (s onlyHere) AllRuns(ctx context.Context, f ledger.Filter) (all host.Gathered[ledger.Row], err error) {
	all.Items, err = s.Runs(ctx, f)
	return all, err
}

// AllWaiting implements host.Service.
func (s onlyHere) AllWaiting(ctx context.Context, f ledger.Filter) (all host.Gathered[worker.Waiting], err error) {
	all.Items, err = s.Waiting(ctx, f)
	return all, err
}

// await waits for a message that was sent earlier and prints its end, like send --wait.
func await(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, queue, id string, timeout time.Duration) error {
	if _, hostless := s.(*host.Operations); hostless {
		ended, err := hasEnded(ctx, s, ledger.Filter{ID: id, Queue: queue, Limit: 1})
		if err != nil {
			return err
		}
		if !ended {
			return cli.Fail(cli.ExitUnreachable, "start a host with guesthand run, or name the host that runs the message with --host URL",
				fmt.Errorf("message %s has not ended, and no host is running here", id))
		}
	}
	return printFate(ctx, g, out, &waiter{s: s, queue: queue, ledger: true}, id, timeout)
}

// hasEnded reports whether the last run of a message ended it, and no replay has brought it back.
func hasEnded(ctx context.Context, s host.Service, f ledger.Filter) (bool, error) {
	rows, err := s.Runs(ctx, f)
	if err != nil || len(rows) == 0 {
		return false, err
	}
	if rows[0].Settlement != ledger.DeadLettered {
		return rows[0].Final(), nil
	}
	again, err := s.Waiting(ctx, f)
	return len(again) == 0, err
}

// waiting prints messages that have not finished.
func waiting(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, f ledger.Filter, running bool) error {
	limit := f.Limit
	if !running { // running messages are removed below
		f.Limit = FollowPage
	}
	list, err := s.AllWaiting(ctx, f)
	if err != nil {
		return err
	}
	defer noteSilent(list.Silent)
	all := list.Items
	if !running {
		all = slices.DeleteFunc(all, func(w worker.Waiting) bool { return w.Why == worker.WhyRunning })
		all = all[:min(len(all), limit)]
	}
	if g.JSON {
		return cli.JSONLines(out, all)
	}
	defer noteSleepers(ctx, s, all)
	heading := "UNTIL WHY QUEUE JOB ATTEMPT FAILURES DELAYS SINCE ID ERROR"
	if slices.ContainsFunc(all, func(w worker.Waiting) bool { return w.Awaits != "" }) {
		heading += "-OR-SIGNAL"
	}
	return cli.Table(out, heading, func(add func(...any)) {
		for _, w := range all {
			until := "-"
			if !w.Until.IsZero() {
				until = cli.Clock(w.Until)
			}
			add(until, string(w.Why), w.Queue, cli.OrDash(w.Job), w.Attempt, w.Failures, w.Delays, cli.Clock(w.Since), w.ID, causes.First(w.Error))
		}
	})
}

func printRun(g *cli.Globals, out io.Writer, r ledger.Row) error {
	if g.JSON {
		return cli.JSONLine(out, r)
	}
	_, err := fmt.Fprintf(out, "%s  %s  %s  attempt %d  %s  %s  %v ms  %s  %s\n", cli.Clock(r.Finished), r.Queue, cli.Printable(jobOf(r)), r.Attempt,
		r.Outcome, r.Settlement, tookMS(r), cli.Printable(r.ID), cli.Printable(remarkOf(r)))
	return err
}

// remarkOf returns the first line of a run's error, or explains a success for which no handler has run.
func remarkOf(r ledger.Row) string {
	if r.Outcome == abi.Success.String() && r.Started.IsZero() {
		return "skipped: an earlier delivery has done the work"
	}
	return causes.First(r.Error)
}

// attemptOf names a run. A canary's failed run has the same attempt number as the run that follows it.
func attemptOf(r ledger.Row) string {
	if r.Settlement == ledger.FellBack {
		return fmt.Sprintf("attempt %d, on the canary, before the serving version took the message", r.Attempt)
	}
	if r.Attempt == 0 { // the message was cancelled, merged or skipped
		return "before the first attempt"
	}
	return fmt.Sprintf("attempt %d", r.Attempt)
}

// jobOf returns the application's own name of a job, if one handler has several.
func jobOf(r ledger.Row) string { return cli.OrDash(cmp.Or(r.Name, r.Job)) }

func tookMS(r ledger.Row) any {
	if r.Started.IsZero() {
		return "-"
	}
	return cli.Millis(r.Finished.Sub(r.Started))
}

// cpuMS has no number for a message without a run, or for the run of an older host.
func cpuMS(r ledger.Row) any {
	if r.CPU == 0 {
		return "-"
	}
	return fmt.Sprintf("%.3f", cli.Millis(r.CPU))
}
