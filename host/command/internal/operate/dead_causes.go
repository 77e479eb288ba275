package operate

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/operations/service"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// listCauses prints the causes of a queue's dead letters, or those of all queues for "".
func listCauses(ctx context.Context, g *cli.Globals, out io.Writer, queue string, f dead.Filter) error {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	all, err := service.DeadFiltererOf(s).CausesOf(ctx, queue, f)
	if err != nil {
		return err
	}
	if g.JSON {
		return cli.JSONLines(out, all)
	}
	return cli.Table(out, "CAUSE COUNT FIRST LAST QUEUE JOB REASON", func(add func(...any)) {
		for _, c := range all {
			add(cli.OrDash(c.ID), c.Count, cli.Clock(c.First), cli.Clock(c.Last), c.Queue, cli.OrDash(c.Job), causeText(c))
		}
	})
}

func causeText(c causes.Cause) string {
	text := c.Text
	for _, more := range []string{linesText(c), customersText(c)} {
		if more != "" {
			text += " (" + more + ")"
		}
	}
	return text
}

const (
	// batchTick is how often the state of a batch is read.
	batchTick = 200 * time.Millisecond
	// batchPatience is how long a replay waits for the next of its messages to end.
	batchPatience = time.Minute
)

// changeCause lets the host replay or drop the selected dead letters, or those with the ids. After a replay it waits
// for the results, and returns an error if a message died again or has not ended.
func changeCause(ctx context.Context, g *cli.Globals, out io.Writer, verb host.Verb, selection host.Selection, ids []string) error {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	d, err := s.Dead(ctx, selection.Queue)
	if err != nil {
		return err
	}
	named, err := deadEntries(ctx, d, selection.Queue, ids, false)
	if err != nil {
		return err
	}
	for _, l := range named {
		selection.Entries = append(selection.Entries, l.Entry)
	}
	b, err := s.StartBatch(ctx, verb, selection, 0)
	if err != nil {
		return err
	}
	p := cli.NewProgress(string(verb))
	moved := time.Now()
	for tick := time.NewTicker(batchTick); !over(b, moved); {
		select {
		case <-ctx.Done():
			p.End()
			if _, hostless := s.(*host.Operations); hostless {
				return fmt.Errorf("the %s stops here, because no host is running: %w", verb, ctx.Err())
			}
			return fmt.Errorf("the host continues with the %s: %w", verb, ctx.Err())
		case <-tick.C:
		}
		before := b
		if b, err = latest(ctx, s, b); err != nil {
			return err
		}
		if b.Done != before.Done || b.Left != before.Left {
			moved = time.Now()
		}
		p.At(b.Done, b.Total)
	}
	p.End()
	if g.JSON {
		err = cli.JSONLine(out, b)
	} else {
		_, err = fmt.Fprintln(os.Stderr, batchText(b))
	}
	if err == nil && (b.Died > 0 || b.Left > 0 || b.State == host.BatchStopped) {
		return cli.ErrNotFine
	}
	return err
}

// over reports whether there is nothing to wait for: the batch has ended, and so have its messages, unless nothing has
// moved for too long.
func over(b host.Batch, moved time.Time) bool {
	return b.State == host.BatchStopped || b.State == host.BatchEnded && (b.Left == 0 || time.Since(moved) > batchPatience)
}

// latest returns the current state of a batch.
func latest(ctx context.Context, s host.Service, b host.Batch) (host.Batch, error) {
	all, err := s.Batches(ctx)
	for _, now := range all {
		if now.ID == b.ID {
			return now, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("the host has restarted; %d of %d dead letters were done", b.Done, b.Total)
	}
	return b, err
}

// batchText says what became of a batch.
func batchText(b host.Batch) string {
	text := fmt.Sprintf("%s %d of %d", map[host.Verb]string{host.Replay: "replayed", host.Drop: "dropped"}[b.Verb], b.Done, b.Total)
	var ends []string
	for _, e := range []struct {
		n    int
		what string
	}{{b.Succeeded, "succeeded"}, {b.Died, "died again"}, {b.Other, "ended in another way"}, {b.Left, "have not ended yet"}} {
		if e.n > 0 {
			ends = append(ends, fmt.Sprintf("%d %s", e.n, e.what))
		}
	}
	if len(ends) > 0 {
		text += ": " + strings.Join(ends, ", ")
	}
	if b.Error != "" {
		text += "; stopped: " + cli.Printable(b.Error)
	}
	return text
}
