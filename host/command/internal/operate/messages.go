package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/operations/service"
)

type messagesFlags struct {
	query                 peers.BacklogQuery
	waiting, delayed, all bool
}

// NewMessages returns the command `messages`.
func NewMessages(g *cli.Globals) *cobra.Command {
	var f messagesFlags
	c := &cobra.Command{
		Use: "messages QUEUE", Short: "List the waiting and delayed messages of a queue, from its broker", Args: cobra.ExactArgs(1),
		Long: "List the messages that wait at a queue's broker: first the ready ones, then the delayed ones. This takes\n" +
			"no message from the workers. --json has the producer's headers, and the first 4 KiB of each payload.\n" +
			"Secrets are masked, and a handler's hide_payload and redact apply.\n\n" +
			"It works on memory, embedded, nats, redis and postgres brokers. For the messages that hosts have\n" +
			"received, see guesthand runs --unfinished.",
		RunE: func(c *cobra.Command, args []string) error {
			if err := f.validate(args[0]); err != nil {
				return err
			}
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			lister, ok := s.(service.Backlogger)
			if !ok {
				return fmt.Errorf("this program cannot list the messages of a queue: %w", drivers.ErrUnsupported)
			}
			return f.print(c.Context(), g, c.OutOrStdout(), lister)
		},
	}
	fl := c.Flags()
	fl.BoolVar(&f.waiting, "waiting", false, "only the messages that are ready to run")
	fl.BoolVar(&f.delayed, "delayed", false, "only the messages that wait for a time, including retries")
	fl.StringVar(&f.query.Job, "job", "", "only this `job`")
	fl.StringVar(&f.query.Customer, "customer", "", "only the messages of this `customer`")
	fl.StringVar(&f.query.After, "after", "", "go on at the `cursor` that the previous page has printed")
	fl.IntVarP(&f.query.Limit, "limit", "n", 100, "at most this `number`")
	fl.BoolVar(&f.all, "all", false, "all messages, without a limit")
	return c
}

// validate checks the flags, and completes the query.
func (f *messagesFlags) validate(queue string) error {
	f.query.Queue = queue
	switch {
	case f.query.Limit < 1:
		return cli.Fail(cli.ExitUsage, "", errors.New("--limit must be at least 1"))
	case f.waiting && !f.delayed:
		f.query.State = peers.StateWaiting
	case f.delayed && !f.waiting:
		f.query.State = peers.StateDelayed
	}
	return nil
}

func (f *messagesFlags) print(ctx context.Context, g *cli.Globals, out io.Writer, lister service.Backlogger) error {
	var rows [][]any
	next, err := f.each(ctx, lister, func(m peers.Queued) error {
		if g.JSON {
			return cli.JSONLine(out, m)
		}
		rows = append(rows, cellsOf(m))
		return nil
	})
	if err == nil && !g.JSON {
		err = cli.Table(out, "STATE DUE WHY JOB PRIORITY ATTEMPT ENQUEUED ID ENTRY BYTES PAYLOAD", func(add func(...any)) {
			for _, cells := range rows {
				add(cells...)
			}
		})
	}
	if err == nil && next != "" {
		fmt.Fprintf(os.Stderr, "note: for the next page, add --after %s\n", cli.Printable(next))
	}
	return err
}

// each visits messages until the limit is reached, and returns the cursor of the rest. A page can be short, so it may need several.
func (f *messagesFlags) each(ctx context.Context, lister service.Backlogger, visit func(peers.Queued) error) (next string, err error) {
	q := f.query
	if f.all {
		q.Limit = FollowPage
	}
	for {
		page, err := lister.Backlog(ctx, q)
		if err != nil {
			return "", err
		}
		if u := page.Unlisted; u != nil {
			return "", cli.Fail(cli.ExitNotFine, "guesthand runs --unfinished lists the messages that hosts have received",
				fmt.Errorf("a broker of the driver %s cannot list messages; unfinished messages in queue %s: %d", u.Driver, q.Queue, u.Depth))
		}
		noteSilent(page.Silent)
		for _, m := range page.Items {
			if err := visit(m); err != nil {
				return "", err
			}
		}
		if !f.all {
			q.Limit -= len(page.Items)
		}
		if page.Next == "" || q.Limit <= 0 {
			return page.Next, nil
		}
		q.After = page.Next
	}
}

// shownPayload is how many characters of a payload the table has.
const shownPayload = 120

func cellsOf(m peers.Queued) []any {
	var size any = "-"
	payload := "-"
	if m.Message != nil {
		size = m.Message.Size
		payload = fmt.Sprintf("%.*s", shownPayload, m.Message.Payload)
		if !utf8.ValidString(payload) {
			payload = "(binary)"
		} else if len(payload) < len(m.Message.Payload) {
			payload += "…"
		}
	}
	if m.Broken != "" {
		payload = fmt.Sprintf("(unreadable: %s) %s", m.Broken, payload)
	}
	return []any{m.State, clockOrDash(m.Due), string(m.Why), cli.OrDash(cmp.Or(m.Name, m.Job)), m.Priority, m.Attempt,
		clockOrDash(m.Enqueued), cli.OrDash(m.ID), cli.OrDash(m.Entry), size, payload}
}

func clockOrDash(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return cli.Clock(t)
}

// addTargetFlags adds the flags that choose among messages with the same id.
func addTargetFlags(c *cobra.Command, t *host.Target) {
	c.Flags().StringArrayVar(&t.Jobs, "job", nil, "only the messages of this `JOB`, if several jobs have the same id")
	c.Flags().StringVar(&t.Ticket, "ticket", "", "only the message with this `TICKET`")
	c.Flags().StringVar(&t.Entry, "entry", "", "only the message with this `ENTRY` in guesthand messages; the broker then needs no search")
}
