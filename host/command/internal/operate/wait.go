package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations/service"
)

// waiter waits for the end of a message. It listens for a reply, which works for every host that may run the
// message, and asks the connected host.
type waiter struct {
	s           host.Service
	queue       string        // of the message; "" for any
	job, ticket string        // of the message, if they are known
	ledger      bool          // the host can tell the end, from its ledger or from the kept results
	sender      *admin.Client // s, if its token lacks the role read
	inbox       drivers.Inbox // nil without replies
	brokers     *host.Brokers // opened for the inbox
}

// newWaiter opens an inbox on the queue's broker. Brokers inside a host cannot be reached from another process,
// but there the ledger has every run.
func newWaiter(ctx context.Context, g *cli.Globals, s host.Service, queue string) (*waiter, error) {
	w := &waiter{s: s, queue: queue}
	_, noLedger := s.Runs(ctx, ledger.Filter{Limit: 1})
	if refused, ok := errors.AsType[*admin.RemoteError](noLedger); ok && refused.Status == http.StatusForbidden {
		noLedger = nil // a token that only sends may wait for its message, but may not list runs
		w.sender, _ = s.(*admin.Client)
	}
	if w.ledger = noLedger == nil || keepsResults(g, noLedger); w.ledger {
		if err := requireHost(g, s, queue); err != nil {
			return nil, err
		}
	}
	err := openInbox(ctx, g, w, queue)
	switch {
	case w.inbox != nil, w.ledger && (err == nil || errors.Is(err, drivers.ErrUnsupported)):
		return w, nil
	case err == nil || errors.Is(err, drivers.ErrUnsupported): // neither replies nor a ledger
		err = noLedger
	}
	w.close(ctx)
	return nil, err
}

// keepsResults reports whether a host whose list of runs has failed only lacks a ledger, and may have the result all the same.
func keepsResults(g *cli.Globals, listErr error) bool {
	refused, remote := errors.AsType[*admin.RemoteError](listErr)
	if !errors.Is(listErr, host.ErrNoLedger) && !(remote && refused.Status == http.StatusConflict) {
		return false
	}
	if g.Host != "" {
		return true
	}
	c, err := g.Load()
	return err == nil && c.Results.Keep > 0
}

// requireHost returns an error if no host runs and the broker is embedded. This process would then hold the
// broker's directory, so no host could start and run the message.
func requireHost(g *cli.Globals, s host.Service, queue string) error {
	if _, hostless := s.(*host.Operations); !hostless {
		return nil
	}
	c, err := g.Load()
	if err != nil || c.Brokers[c.Queues[queue].Broker].Driver != "embedded" {
		return err
	}
	return cli.Fail(cli.ExitUnreachable, "start a host with guesthand run, or send the message without --wait",
		errors.New("no host is running that could process the message"))
}

func openInbox(ctx context.Context, g *cli.Globals, w *waiter, queue string) error {
	if g.Host != "" {
		return nil
	}
	c, err := g.Load()
	if err != nil && w.ledger {
		return w.noteNoInbox(ctx, g, queue, err)
	}
	if err != nil {
		return err
	}
	broker, known := c.Brokers[c.Queues[queue].Broker]
	if !known || broker.Kind.Volatile || broker.Driver == "embedded" { // such a broker is inside the host
		return nil
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	own := *c
	own.Store.Broker = "" // an inbox needs no values, and the running host may have that broker open
	w.brokers = host.NewBrokers(&own, drivers.OpenOptions{Worker: host.WorkerName(), Logger: log, Visit: true}, drivers.QueueOptions{SendOnly: true})
	w.inbox, err = w.brokers.OpenInbox(ctx, queue)
	return err
}

// noteNoInbox prints a note if another host could run the message, and the connected host cannot ask it about that.
func (w *waiter) noteNoInbox(ctx context.Context, g *cli.Globals, queue string, why error) error {
	queues, err := w.s.Queues(ctx)
	if err != nil {
		return err
	}
	for _, q := range queues {
		if k := g.KindOf(q.Driver); q.Queue == queue && (k == nil || !k.Values) {
			fmt.Fprintf(os.Stderr, "note: if another host runs the message, this command may not see its end, "+
				"because it cannot read the configuration to connect to the broker: %v\n", why)
		}
	}
	return nil
}

func (w *waiter) close(ctx context.Context) {
	var errs []error
	if w.inbox != nil {
		errs = append(errs, w.inbox.Close())
	}
	if w.brokers != nil {
		errs = append(errs, w.brokers.Close(context.WithoutCancel(ctx)))
	}
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintf(os.Stderr, "guesthand: close: %v\n", err)
	}
}

// ask requests a reply to the inbox, unless the message already names another address.
func (w *waiter) ask(m *drivers.Message) {
	if _, own := m.Headers.Get(abi.HeaderReplyTo); own || w.inbox == nil {
		return
	}
	if m.Headers == nil {
		m.Headers = drivers.Header{}
	}
	m.Headers.Set(abi.HeaderReplyTo, w.inbox.Address())
}

// ending is the answer of the connected host's ledger.
type ending struct {
	row *ledger.Row
	err error
}

// end waits until the message has ended, and returns its last run. If ctx ends first, it returns nil.
func (w *waiter) end(ctx context.Context, id string) (*ledger.Row, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers, endings := make(chan drivers.Answer), make(chan ending, 1)
	if w.inbox != nil {
		go w.listen(ctx, answers)
	}
	if w.ledger { // also with an inbox, since a reply may be lost
		go func() {
			row, err := w.await(ctx, id)
			endings <- ending{row, err}
		}()
	}
	for {
		select {
		case a := <-answers:
			follows := a.Outcome == ledger.Merged && w.ticket != "" // the host goes on to the message that runs
			if (a.ID == id || a.ID == "") && !follows {
				return answered(id, a), nil
			}
		case e := <-endings:
			lost := errors.Is(e.err, drivers.ErrTooLarge) || errors.Is(e.err, peers.ErrGone) // a reply would have come before the end
			if e.err == nil || lost || (w.inbox == nil && ctx.Err() == nil) {
				return e.row, e.err
			}
		case <-ctx.Done():
			return nil, nil
		}
	}
}

func (w *waiter) ref(id string) host.Ref {
	return host.Ref{Queue: w.queue, Job: w.job, ID: id, Ticket: w.ticket}
}

func (w *waiter) await(ctx context.Context, id string) (*ledger.Row, error) {
	if s, ok := w.s.(service.Awaiter); ok {
		return s.Await(ctx, w.ref(id))
	}
	return w.s.End(ctx, w.queue, id)
}

func (w *waiter) listen(ctx context.Context, answers chan<- drivers.Answer) {
	for {
		a, err := w.inbox.Next(ctx)
		if err != nil {
			return
		}
		select {
		case answers <- a:
		case <-ctx.Done():
			return
		}
	}
}

// answered converts a reply to a ledger row. A reply has less information than the ledger of the host that ran
// the message.
func answered(id string, a drivers.Answer) *ledger.Row {
	row := &ledger.Row{ID: id, Outcome: a.Outcome, Code: -1, Finished: time.Now(), Settlement: ledger.DeadLettered, Error: string(a.Payload)}
	switch a.Outcome {
	case abi.Success.String():
		row.Settlement, row.Code, row.Result, row.Error = ledger.Acked, 0, a.Payload, ""
	case abi.Reject.String():
		row.Settlement = ledger.Rejected
	case string(abi.Cancelled), ledger.Merged:
		row.Settlement = ledger.Acked
	}
	return row
}

// lastError returns why the latest run of a message did not succeed, or nil if the ledger does not tell at once.
func (w *waiter) lastError(ctx context.Context, id string) error {
	if !w.ledger {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	rows, err := w.s.Runs(ctx, ledger.Filter{ID: id, Queue: w.queue, Limit: 1})
	if err != nil || len(rows) == 0 || rows[0].Error == "" {
		return nil
	}
	return fmt.Errorf("its last run ended with %s: %s", rows[0].Outcome, cli.Marked(rows[0].Error))
}

// printFate waits for the end of a message and prints it.
func printFate(ctx context.Context, g *cli.Globals, out io.Writer, w *waiter, id string, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	endProgress := w.showProgress(waiting, id)
	row, err := w.end(waiting, id)
	endProgress()
	if row == nil && err == nil {
		err = fmt.Errorf("message %s has not ended within %s", id, timeout)
		if ctx.Err() != nil {
			err = fmt.Errorf("stopped waiting for message %s", id)
		}
		return cli.Fail(cli.ExitUnreachable, "it may still end; see: "+hint.Command("guesthand runs").With("--id", id).String()+
			"; guesthand status and guesthand runs --waiting say what stops messages",
			errors.Join(err, w.lastError(ctx, id)))
	}
	if err != nil {
		return err
	}
	if row.ID != id {
		fmt.Fprintf(os.Stderr, "guesthand: message %s was merged into message %s\n", cli.Printable(id), cli.Printable(row.ID))
	}
	return printEnd(g, out, *row)
}

// fate describes the end of a message that did not succeed.
func fate(r ledger.Row) string {
	switch r.Settlement {
	case ledger.DeadLettered:
		return "became a dead letter"
	case ledger.Rejected:
		return "was rejected"
	}
	return "ended as " + r.Outcome
}

func printEnd(g *cli.Globals, out io.Writer, r ledger.Row) error {
	ok := r.Outcome == abi.Success.String() && r.Settlement == ledger.Acked
	switch {
	case g.JSON:
		if err := cli.JSONLine(out, r); err != nil {
			return err
		}
	case ok:
		result := r.Result // a pipe or a file gets the unchanged bytes
		if f, file := out.(*os.File); file && term.IsTerminal(int(f.Fd())) {
			result = []byte(cli.PrintableLines(strings.TrimSuffix(string(result), "\n")) + "\n")
		}
		if _, err := out.Write(result); err != nil {
			return err
		}
	case r.Outcome == ledger.Merged:
		fmt.Fprintf(os.Stderr, "guesthand: message %s was %s\n", r.ID, cli.Marked(r.Error))
	case r.Error == "":
		fmt.Fprintf(os.Stderr, "guesthand: message %s %s\n", r.ID, fate(r))
	default:
		fmt.Fprintf(os.Stderr, "guesthand: message %s %s: %s\n", r.ID, fate(r), cli.Marked(r.Error))
	}
	if !ok && r.Outcome != ledger.Merged {
		return cli.ErrNotFine
	}
	return nil
}
