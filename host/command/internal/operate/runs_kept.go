package operate

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This file has what `runs` says when no ledger has a run that it looks for.

const missingRuns = "runs are kept only for a time, and without [history] a host takes them along when it goes"

// withoutRuns returns the kept result of the message that a filter names, or the runs that the ledgers have by now.
func withoutRuns(ctx context.Context, s host.Service, f ledger.Filter) (rows []ledger.Row, kept bool) {
	if f.Text != "" {
		fmt.Fprintln(os.Stderr, "note: no run was found, but there may have been one: "+missingRuns+". The search leaves out unfinished messages")
	}
	if f.ID == "" || f != (ledger.Filter{ID: f.ID, Queue: f.Queue, Job: f.Job, Limit: f.Limit}) {
		return nil, false
	}
	end, err := keptEnd(ctx, s, host.Ref{Queue: f.Queue, Job: f.Job, ID: f.ID})
	if err != nil {
		fmt.Fprintf(os.Stderr, "note: could not look for a kept result: %s\n", cli.Printable(err.Error()))
	}
	if end == nil {
		return nil, false
	}
	// A host keeps the result before it settles the message, and notes the run afterwards.
	if time.Since(end.Finished).Abs() < 2*followTick && clock.Sleep(ctx, followTick) {
		if all, err := s.AllRuns(ctx, f); err == nil && len(all.Items) > 0 {
			return all.Items, false
		}
	}
	fmt.Fprintln(os.Stderr, "note: this is the message's kept result. Its runs were not found: "+missingRuns)
	return []ledger.Row{*end}, true
}

// keptEnd returns the last run of a message from its kept result, or nil.
func keptEnd(ctx context.Context, s host.Service, r host.Ref) (*ledger.Row, error) {
	switch s := s.(type) {
	case *admin.Client:
		fate, err := s.FateOf(ctx, r)
		if err != nil || fate.Ticket == "" || len(fate.Runs) == 0 {
			return nil, err
		}
		return &fate.Runs[0], nil
	case *host.Operations:
		label, err := s.Lookup().Identify(ctx, r)
		if label == nil {
			return nil, err
		}
		end, err := s.Lookup().Ended(ctx, label)
		if end == nil {
			return nil, err
		}
		return &end.Row, nil
	}
	return nil, nil
}

func printKept(out io.Writer, r ledger.Row) {
	if r.Error != "" {
		printAttempt(out, r)
	}
	if len(r.Result) > 0 {
		printBytes(out, "result", fmt.Sprintf("%d bytes", len(r.Result)), r.Result)
	}
}
