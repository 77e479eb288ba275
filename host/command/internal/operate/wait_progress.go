package operate

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// The shortest and the longest interval of questions about a message's progress.
const (
	progressTick     = 500 * time.Millisecond
	slowProgressTick = 5 * time.Second
)

// showProgress prints what the message's runs report to stderr, until end is called.
func (w *waiter) showProgress(ctx context.Context, id string) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	var line progressLine
	asking.Go(func() {
		for pause := progressTick; clock.Sleep(ctx, pause); {
			began := time.Now()
			now, err := w.unfinished(ctx, id)
			if err == nil && now != nil { // the wait for the end reports a host that does not answer
				line.show(progressText(now.Progress))
			}
			pause = min(max(progressTick, 20*time.Since(began)), slowProgressTick) // a broker may search a long queue
		}
	})
	return func() {
		cancel()
		asking.Wait()
		line.show("")
	}
}

// unfinished returns where a message runs or waits, or nil if no host knows.
func (w *waiter) unfinished(ctx context.Context, id string) (*worker.Waiting, error) {
	if c, remote := w.s.(*admin.Client); w.sender != nil || (remote && w.ticket != "") {
		f, err := c.FateOf(ctx, w.ref(id))
		return f.Now, err
	}
	all, err := w.s.AllWaiting(ctx, ledger.Filter{ID: id, Queue: w.queue, Limit: 1})
	if len(all.Items) == 0 {
		return nil, err
	}
	return &all.Items[0], err
}

// progressLine is one line on a terminal. Elsewhere each change gets a line.
type progressLine struct{ shown string }

func (l *progressLine) show(text string) {
	if text == l.shown {
		return
	}
	l.shown = text
	if width, _, err := term.GetSize(int(os.Stderr.Fd())); err == nil && width > 0 {
		fmt.Fprintf(os.Stderr, "\r\033[K%.*s", width-1, text)
	} else if text != "" {
		fmt.Fprintln(os.Stderr, text)
	}
}

// progressText returns "" for nil.
func progressText(p *engine.Progress) string {
	if p == nil {
		return ""
	}
	if p.Fraction == nil {
		return "[running] " + cli.Printable(p.Text)
	}
	const width = 20
	fraction := min(max(*p.Fraction, 0), 1)
	return fmt.Sprintf("[%-*s] %.0f%% %s", width, strings.Repeat("#", int(width*fraction)), 100*fraction, cli.Printable(p.Text))
}
