package main

import (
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
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/worker"
)

type runsFlags struct {
	filter                            ledger.Filter
	since, timeout                    string
	longest                           time.Duration // the parsed timeout
	follow, waiting, unfinished, wait bool
	here                              bool
}

func newRuns(g *globals) *cobra.Command {
	var f runsFlags
	c := &cobra.Command{
		Use: "runs", Short: "Show the runs of messages on all hosts, newest first", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := f.validate(); err != nil {
				return err
			}
			s, done, err := g.connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			if f.here {
				s = onlyHere{s}
			}
			switch out := c.OutOrStdout(); {
			case f.waiting, f.unfinished:
				return g.waiting(c.Context(), out, s, f.filter, f.unfinished)
			case f.wait:
				return g.await(c.Context(), out, s, f.filter.Queue, f.filter.ID, f.longest)
			case f.follow:
				return g.follow(c.Context(), out, s, f.filter, false)
			default:
				return g.printRuns(c.Context(), out, s, f.filter)
			}
		},
	}
	fl := c.Flags()
	fl.StringVar(&f.filter.Queue, "queue", "", "only this `queue`")
	fl.StringVar(&f.filter.Job, "job", "", "only this `job`")
	fl.StringVar(&f.filter.Outcome, "outcome", "", "only this `outcome`: "+strings.Join(abi.Words(), ", "))
	fl.StringVar(&f.filter.ID, "id", "", "only the message with this `id`")
	fl.StringVar(&f.since, "since", "", "only runs that ended within this `duration`, for example 10m")
	fl.BoolVar(&f.unfinished, "unfinished", false, "messages that are running or waiting, with the reason "+
		"(running, cancelled, paused, no-handler, delayed, retry, limit, turn)")
	fl.BoolVar(&f.waiting, "waiting", false, "like --unfinished, without running messages")
	fl.BoolVar(&f.wait, "wait", false, "wait until the message with this --id has ended, and print its result; "+
		"the exit status is 1 unless it succeeded")
	fl.BoolVar(&f.here, "here", false, "only what this host knows")
	fl.StringVar(&f.timeout, "timeout", "5m", "the longest `duration` to wait")
	fl.BoolVarP(&f.follow, "follow", "f", false, "keep printing new runs, oldest first, until Ctrl-C")
	fl.IntVarP(&f.filter.Limit, "limit", "n", 100, "at most this `number`, up to 1000")
	return c
}

// validate checks and parses the flags.
func (f *runsFlags) validate() (err error) {
	ended := f.follow || f.since != "" || f.filter.Outcome != ""
	switch {
	case f.filter.Limit < 1:
		return fail(exitUsage, "", errors.New("--limit must be at least 1"))
	case (f.waiting || f.unfinished) && (ended || f.wait):
		return fail(exitUsage, "--unfinished and --waiting work with --queue, --job, --id and -n",
			errors.New("unfinished messages have no outcome yet"))
	case f.wait && (ended || f.filter.ID == ""):
		return fail(exitUsage, "write: guesthand runs --id ID --wait",
			errors.New("--wait needs the --id of one message, and no other filter"))
	}
	if err := f.filter.Validate(); err != nil {
		return fail(exitUsage, "", err)
	}
	if f.since != "" {
		d, err := positive("since", f.since)
		if err != nil {
			return err
		}
		f.filter.Since = time.Now().Add(-d)
	}
	f.longest, err = positive("timeout", f.timeout)
	return err
}

func (g *globals) printRuns(ctx context.Context, out io.Writer, s host.Service, f ledger.Filter) error {
	all, err := s.AllRuns(ctx, f)
	if err != nil {
		return err
	}
	defer noteSilent(all.Silent)
	rows := all.Items
	if g.json {
		return jsonLines(out, rows)
	}
	defer func() {
		for _, r := range rows {
			if r.Log != "" {
				fmt.Fprintf(out, "\nattempt %d: %s\n", r.Attempt, printableLines(r.Error))
				printLog(out, r.Log)
			}
		}
	}()
	heading := "FINISHED QUEUE JOB ATTEMPT FAILURES DELAYS OUTCOME CAUSE SETTLEMENT MS ID ERROR"
	several := slices.ContainsFunc(rows, func(r ledger.Row) bool { return r.Worker != rows[0].Worker })
	if several {
		heading = strings.Replace(heading, "ERROR", "HOST ERROR", 1)
	}
	return table(out, heading, func(add func(...any)) {
		for _, r := range rows {
			cells := []any{clock(r.Finished), r.Queue, orDash(r.Job), r.Attempt, r.Failures, r.Delays, r.Outcome,
				orDash(r.Cause), r.Settlement, tookMS(r), r.ID}
			if several {
				cells = append(cells, orDash(r.Worker))
			}
			add(append(cells, causes.First(r.Error))...)
		}
	})
}

// followTick is the interval at which --follow asks for new runs.
const followTick = 500 * time.Millisecond

// followPage is the number of runs in one answer. If more than followMost runs are new, --follow prints only the
// newest.
const (
	followPage = 1000
	followMost = 100_000
)

// shownRun identifies a run that was printed.
type shownRun struct {
	id       string
	attempt  int
	finished time.Time
}

func shown(r ledger.Row) shownRun { return shownRun{r.ID, r.Attempt, r.Finished} }

// follow prints runs in the order in which they end, until ctx ends.
// With logs, each failed run is followed by the end of its log.
func (g *globals) follow(ctx context.Context, out io.Writer, s host.Service, f ledger.Filter, logs bool) error {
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
			if err := g.printRun(out, r); err != nil {
				return err
			}
			if logs && r.Error != "" {
				if err := printLogOf(ctx, out, s, r); err != nil {
					return err
				}
			}
			// Ask from a little earlier on, because hosts write runs in batches and not quite in order. The clock of
			// the run's host may be ahead.
			later := r.Finished.Add(-2 * followTick)
			if latest := time.Now().Add(-2 * followTick); later.After(latest) {
				later = latest
			}
			if later.After(f.Since) {
				f.Since = later
			}
		}
		seen, f.Limit = now, followPage
		if !sleepFor(ctx, followTick) {
			return nil
		}
		rows, err = since(ctx, runs, f)
	}
}

// printLogOf prints the log that is kept with a run. Only the runs of a single message come with their logs.
func printLogOf(ctx context.Context, out io.Writer, s host.Service, r ledger.Row) error {
	all, err := s.AllRuns(ctx, ledger.Filter{ID: r.ID})
	for _, row := range all.Items {
		if shown(row) == shown(r) {
			printLog(out, row.Log)
		}
	}
	return err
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
		if len(page) < f.Limit || len(all) == before || len(all) > followMost {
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
func (g *globals) await(ctx context.Context, out io.Writer, s host.Service, queue, id string, timeout time.Duration) error {
	if _, hostless := s.(*host.Operations); hostless {
		rows, err := s.Runs(ctx, ledger.Filter{ID: id, Queue: queue, Limit: 1})
		if err != nil {
			return err
		}
		if len(rows) == 0 || !rows[0].Final() {
			return fail(exitUnreachable, "start a host with guesthand run, or name the host that runs the message with --host URL",
				fmt.Errorf("message %s has not ended, and no host is running here", id))
		}
	}
	return g.printFate(ctx, out, &waiter{s: s, queue: queue, ledger: true}, id, timeout)
}

// waiting prints messages that have not finished.
func (g *globals) waiting(ctx context.Context, out io.Writer, s host.Service, f ledger.Filter, running bool) error {
	limit := f.Limit
	if !running { // running messages are removed below
		f.Limit = followPage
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
	if g.json {
		return jsonLines(out, all)
	}
	return table(out, "UNTIL WHY QUEUE JOB ATTEMPT FAILURES DELAYS SINCE ID ERROR", func(add func(...any)) {
		for _, w := range all {
			until := "-"
			if !w.Until.IsZero() {
				until = clock(w.Until)
			}
			add(until, string(w.Why), w.Queue, orDash(w.Job), w.Attempt, w.Failures, w.Delays, clock(w.Since), w.ID, causes.First(w.Error))
		}
	})
}

func (g *globals) printRun(out io.Writer, r ledger.Row) error {
	if g.json {
		return jsonLine(out, r)
	}
	_, err := fmt.Fprintf(out, "%s  %s  %s  attempt %d  %s  %s  %v ms  %s  %s\n", clock(r.Finished), r.Queue, printable(orDash(r.Job)), r.Attempt,
		r.Outcome, r.Settlement, tookMS(r), printable(r.ID), printable(causes.First(r.Error)))
	return err
}

func sleepFor(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

func tookMS(r ledger.Row) any {
	if r.Started.IsZero() {
		return "-"
	}
	return millis(r.Finished.Sub(r.Started))
}
