// Package operate has the commands that work with the messages, queues and modules of a host, through host.Service.
package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/features/quota"
)

// SendBatch is the number of messages in one call.
const SendBatch = 500

type sendFlags struct {
	countingFlags
	payload, delay, key, timeout string
	priority                     string
	lines                        string
	headers                      []string
	count                        int
	wait, noResult               bool
}

// NewSend returns the command `send`.
func NewSend(g *cli.Globals) *cobra.Command {
	var f sendFlags
	c := &cobra.Command{
		Use: "send QUEUE JOB", Short: "Send a message and print its id", Args: cobra.ExactArgs(2),
		Example: `  guesthand send default orders --payload '{"id": 1}'
  guesthand send default orders --payload @order.json --delay 5m
  guesthand send default orders --payload @- --wait < order.json
  guesthand send default import --lines customers.jsonl --then report`,
		RunE: func(c *cobra.Command, args []string) error {
			for _, name := range slices.Concat([]string{"lines"}, countingNames) { // such as an unset variable in a script
				if flag := c.Flag(name); flag.Changed && flag.Value.String() == "" {
					return cli.Fail(cli.ExitUsage, "", fmt.Errorf("--%s must not be empty", name))
				}
			}
			if f.lines != "" || f.counts() {
				return sendMany(c.Context(), g, c.OutOrStdout(), f, args[0], args[1])
			}
			return send(c.Context(), g, c.OutOrStdout(), f, args[0], args[1])
		},
	}
	fl := c.Flags()
	fl.StringVar(&f.payload, "payload", "", "the payload: `TEXT`, @FILE or @- for standard input")
	fl.StringArrayVar(&f.headers, "header", nil, "a header `NAME=VALUE`; may be repeated")
	fl.StringVar(&f.delay, "delay", "", "run it after this `duration`")
	fl.StringVar(&f.key, "key", "", "an idempotency `key`: drop the message if the broker has recently seen one with the same key and job")
	fl.StringVar(&f.priority, "priority", "", "its `level` in the queue: high, normal or low (default: that of the job)")
	fl.IntVar(&f.count, "count", 1, "send this `number` of copies, each with its own id")
	fl.BoolVar(&f.wait, "wait", false, "wait until the message has ended, and print its result; "+
		"the exit status is 1 if it failed, and 3 if the wait timed out")
	fl.BoolVar(&f.noResult, "no-result", false, "do not keep the result for a later wait; this saves two writes to the store")
	fl.StringVar(&f.timeout, "timeout", "5m", "the longest `duration` to wait")
	fl.StringVar(&f.lines, "lines", "", "send a message for each line of JSON in this `FILE`, or - for standard input")
	f.addTo(c)
	return c
}

func (f sendFlags) message(job string) (m drivers.Message, timeout time.Duration, err error) {
	m = drivers.Message{Job: job, Key: f.key, Priority: f.priority}
	if f.priority != "" {
		if err := drivers.CheckPriority(f.priority); err != nil {
			return m, 0, cli.Fail(cli.ExitUsage, "", err)
		}
	}
	if f.count < 1 {
		return m, 0, cli.Fail(cli.ExitUsage, "", fmt.Errorf("count: %d is less than 1", f.count))
	}
	if f.wait && f.count > 1 && !f.opens() {
		return m, 0, cli.Fail(cli.ExitUsage, "", errors.New("--wait works for one message; leave out --count"))
	}
	if f.wait && f.noResult {
		return m, 0, cli.Fail(cli.ExitUsage, "", errors.New("--wait needs the result; leave out --no-result"))
	}
	if f.key != "" && f.count > 1 {
		return m, 0, cli.Fail(cli.ExitUsage, "",
			errors.New("--key works for one message; with --count the broker would drop all others"))
	}
	if f.delay != "" {
		d, err := config.ParseDuration(f.delay)
		if err == nil && d < 0 {
			err = fmt.Errorf("%q is negative; write 500ms, 10s, 5m, 2h or 1d", f.delay)
		}
		if err != nil {
			return m, 0, cli.Fail(cli.ExitUsage, "", fmt.Errorf("delay: %w", err))
		}
		if d > 0 {
			m.NotBefore = time.Now().Add(d)
		}
	}
	if timeout, err = cli.Positive("timeout", f.timeout); err != nil {
		return m, 0, err
	}
	if f.noResult {
		f.headers = append(slices.Clip(f.headers), abi.HeaderResult+"=none")
	}
	m.Headers, err = cli.ReadHeaders(f.headers)
	return m, timeout, err
}

func send(ctx context.Context, g *cli.Globals, out io.Writer, f sendFlags, queue, job string) error {
	m, timeout, err := f.message(job)
	if err != nil {
		return err
	}
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	if m.Payload, err = cli.ReadPayload(ctx, f.payload, payloadBound(ctx, s, queue)); err != nil {
		return err
	}
	return sendCopies(ctx, g, out, s, f, queue, m, timeout)
}

// sendCopies sends a message f.count times, and prints the ids, or with f.wait the result.
func sendCopies(ctx context.Context, g *cli.Globals, out io.Writer, s host.Service, f sendFlags, queue string, m drivers.Message,
	timeout time.Duration) (err error) {
	job := m.Job
	var w *waiter
	if f.wait {
		if w, err = newWaiter(ctx, g, s, queue); err != nil {
			return err
		}
		defer w.close(ctx)
		w.ask(&m)
	}
	accepted := 0
	var last drivers.Sent
	p := cli.NewProgress("sent")
	for accepted < f.count && err == nil {
		var some []drivers.Sent
		some, err = sendSome(ctx, s, queue, m, min(SendBatch, f.count-accepted))
		for _, last = range some {
			if f.wait {
				break
			}
			if printErr := printSent(out, g.JSON, last); printErr != nil {
				return printErr
			}
		}
		accepted += len(some)
		p.At(accepted, f.count)
	}
	p.End()
	if err != nil {
		if f.count > 1 {
			fmt.Fprintf(os.Stderr, "guesthand: the broker accepted %d of %d messages\n", accepted, f.count)
		}
		return sendError(err, sendAgain(g, queue, m))
	}
	if last.Duplicate {
		fmt.Fprintf(os.Stderr, "dropped: %s\n", seenBefore(m, last))
	} else {
		noteHandler(ctx, g, s, queue, job, "the message waits for its handler; see: guesthand runs --waiting")
	}
	if !f.wait {
		return nil
	}
	if _, hostless := s.(*host.Operations); last.Duplicate && (last.ID == "" || (hostless && last.Ticket == "")) {
		return cli.Fail(cli.ExitNotFine, hint.Command("guesthand runs").With("--job", job).String()+" shows how messages ended",
			errors.New("cannot wait for the first message with this key"))
	}
	w.job, w.ticket = job, last.Ticket
	return printFate(ctx, g, out, w, last.ID, timeout)
}

func payloadBound(ctx context.Context, s host.Service, queue string) cli.Bound {
	o, hostless := s.(*host.Operations)
	if !hostless {
		return cli.ForAPI
	}
	return func() (int, string) {
		if maximum, err := o.MaxPayload(ctx, queue); err == nil && maximum > 0 { // the send reports an error
			return maximum, "the broker"
		}
		return cli.ForHandlers()
	}
}

// seenBefore explains why the broker dropped a message.
func seenBefore(m drivers.Message, s drivers.Sent) string {
	key := m.Key
	if key == "" {
		key, _ = m.Headers.Get(abi.HeaderKey)
	}
	text := fmt.Sprintf("the broker has already seen key %s for job %s", cli.Printable(key), cli.Printable(m.Job))
	if s.ID != "" {
		text += ", in message " + cli.Printable(s.ID)
	}
	return text
}

// noteHandler prints a note if the running host has no handler for a job, since the name may be misspelt.
// This is not an error: another host may have the handler, or this host may get it soon.
func noteHandler(ctx context.Context, g *cli.Globals, s host.Service, queue, job, note string) {
	if _, hostless := s.(*host.Operations); hostless || g.Host != "" {
		return
	}
	c, err := g.Load()
	if err != nil || c.Queues[queue].Handler != "" || c.Queues[queue].Jobs[job] != "" || slices.Contains(cli.Jobs(c), job) {
		return
	}
	handlers, err := s.Handlers(ctx)
	if err != nil { // ignored, because the message is sent and this only prints a note
		return
	}
	var known []string
	for _, h := range handlers {
		if h.Job == job {
			return
		}
		known = append(known, h.Job)
	}
	near := config.Nearest(job, known)
	if near != "" {
		near = "; did you mean " + near + "?"
	}
	fmt.Fprintf(os.Stderr, "note: the running host has no handler %q%s\nhint: %s\n", job, near, note)
}

// sendSome sends n copies of a message and returns the results of the confirmed ones. If not all were
// confirmed, it also returns an error.
func sendSome(ctx context.Context, s host.Service, queue string, m drivers.Message, n int) ([]drivers.Sent, error) {
	sent, err := s.Send(ctx, queue, slices.Repeat([]drivers.Message{m}, n))
	if err == nil {
		err = drivers.FirstError(sent)
	}
	return slices.DeleteFunc(sent, func(s drivers.Sent) bool { return s.Err != nil }), err
}

// sendError adds the exit status to an error of sending. Either the user must change the message, or the broker
// may or may not have received it.
func sendError(err error, again string) error {
	var remote *admin.RemoteError
	switch {
	case errors.Is(err, quota.ErrFull):
		return cli.Fail(cli.ExitNotFine, "", err)
	case errors.Is(err, drivers.ErrInvalid), errors.Is(err, drivers.ErrTooLarge), errors.Is(err, drivers.ErrUnsupported),
		errors.As(err, &remote) && remote.Status < 500:
		return cli.Fail(cli.ExitUsage, "", err)
	}
	// A host that answers with an error of its own may already have sent the message.
	if code, _ := cli.Classify(err); code != cli.ExitNotFine && (remote == nil || code != cli.ExitUnreachable) {
		return err
	}
	return cli.Fail(cli.ExitUnreachable, "the broker may or may not have the last message; "+again, err)
}

// sendAgain says whether it is safe to send a message again. It recommends a key only if the queue is known to take one.
func sendAgain(g *cli.Globals, queue string, m drivers.Message) string {
	if m.Key != "" {
		return "you can safely send it again with the same --key"
	}
	if c, err := g.Load(); err == nil && g.Host == "" {
		if kind := c.Brokers[c.Queues[queue].Broker].Kind; kind != nil && kind.Keys {
			return "if you use --key, you can safely send it again"
		}
	}
	return "if you send it again, it may run twice"
}

// printSent prints the id of a message. For a duplicate this is the id of the first message, if the broker
// knows it.
func printSent(w io.Writer, asJSON bool, s drivers.Sent) error {
	if asJSON {
		return cli.JSONLine(w, struct {
			ID        string `json:"id"`
			Duplicate bool   `json:"duplicate"`
		}{s.ID, s.Duplicate})
	}
	if s.ID == "" {
		return nil
	}
	_, err := fmt.Fprintln(w, s.ID)
	return err
}
