package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

const (
	// maxWait is how long a request can wait for the end of a message, and maxWaiters the most requests that
	// wait at the same time.
	maxWait    = time.Minute
	maxWaiters = 4096
	// askAgain is the interval at which a client asks if it may not wait.
	askAgain = time.Second
)

// Fate is what the hosts know about a message.
type Fate struct {
	ID string `json:"id"`
	// Ticket tells the message from others with its id. It is "" unless the message's result is kept.
	Ticket string `json:"ticket,omitempty"`
	// State is running, waiting, succeeded, cancelled, merged, dead, rejected or unknown. Unknown means that the
	// message waits for its first run at a broker that cannot find it, or ended too long ago.
	State string `json:"state"`
	// Reason says why a message without an end of its own is cancelled or unknown: "erased" with its customer, or "gone" from its
	// broker. Such a message will not run any more.
	Reason string `json:"reason,omitempty"`
	// Now says where an unfinished message runs, or what it waits for. It is nil if no host knows.
	Now  *worker.Waiting      `json:"now"`
	Runs []ledger.Row         `json:"runs"` // newest first, including stalls and interruptions
	Dead []drivers.DeadLetter `json:"dead"` // the current dead letters; empty if the broker cannot list them without consuming them
	// Message has the payload and the headers of an unfinished message, if this host holds it or the broker can find it.
	Message *ledger.Message `json:"message,omitempty"`
	// MergedInto is the id of the message that runs in place of this one. After a wait, the other fields describe that message.
	MergedInto string `json:"merged_into,omitempty"`
	// ResultLost: the message has succeeded, but its result was too large to keep, or was dropped for newer ones.
	ResultLost bool `json:"result_lost,omitempty"`
	// Silent names the hosts that did not answer.
	Silent []string `json:"silent,omitempty"`
	// Missing says why runs may be missing for other reasons.
	Missing []string `json:"missing,omitempty"`
	// TimedOut: the request waited for the end of the message, and its time was over first.
	TimedOut bool `json:"timed_out,omitempty"`
	// Redacted: the token may not see the results of the runs.
	Redacted bool `json:"redacted,omitempty"`
}

// question is a GET /v1/messages/ID.
type question struct {
	resultstore.Ref
	waits bool
	wait  time.Duration
	// browses is true if a person may be looking, and not a client that needs the result of its own message.
	browses bool
}

func questionOf(r *http.Request) (q question, err error) {
	query := r.URL.Query()
	q.Ref = resultstore.Ref{Queue: query.Get("queue"), Job: query.Get("job"), ID: pathName(r, "id"), Ticket: query.Get("ticket")}
	if q.Ticket != "" && (q.Queue == "" || q.Job == "") {
		return q, errors.New("with a ticket, also name the message's queue and job: ?queue=default&job=orders&ticket=TICKET")
	}
	if v := query.Get("wait"); v != "" {
		if q.wait, err = config.ParseDuration(v); err != nil || q.wait < 0 {
			return q, fmt.Errorf("wait: %q is not a duration; write 30s, at most %s", v, maxWait)
		}
		q.waits, q.wait = true, min(q.wait, maxWait)
	}
	q.browses = !q.waits && q.Ticket == "" && query.Get("strict") != "true"
	return q, nil
}

// message handles GET /v1/messages/ID. With ?wait=30s, it waits for the end of the message first.
func (s *Server) message(w http.ResponseWriter, r *http.Request) {
	q, err := questionOf(r)
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	c := callerOf(r)
	if len(c.ownRefs(q.Ref)) == 0 {
		s.fail(w, http.StatusForbidden, c.Outside(fmt.Sprintf("queue %.100q and job %.100q", q.Queue, q.Job)))
		return
	}
	if r.URL.Query().Get("strict") == "true" {
		// Dead only opens the queue. Its other errors must not hide what the ledgers know.
		if _, err := s.host.Dead(r.Context(), q.Queue); statusOf(err) == http.StatusNotFound {
			if c.Limited() { // the error names all queues
				err = fmt.Errorf("no queue %.100q in the configuration", q.Queue)
			}
			s.fail(w, http.StatusNotFound, err)
			return
		}
	}
	f, err := s.answerQuestion(r.Context(), q)
	if errors.Is(err, errWaiters) {
		s.fail(w, http.StatusServiceUnavailable, err)
		return
	}
	s.addContent(r, q, &f)
	f.Redacted = !c.Has(api.Send | api.Details)
	respond(s, w, f, err)
}

// answerQuestion answers from the kept results, or else from the ledgers.
func (s *Server) answerQuestion(ctx context.Context, q question) (Fate, error) {
	if h, ok := s.host.(keepingHost); ok {
		l := h.Lookup()
		m, err := l.Identify(ctx, callerIn(ctx).ownRefs(q.Ref)...)
		if err != nil && !q.browses { // the ledgers could answer with an earlier message of this id
			return Fate{}, err
		}
		if m != nil && callerIn(ctx).seesLabel(m) {
			return s.keptFate(ctx, l, q, m)
		}
	}
	timedOut := false
	if q.waits {
		var err error
		timedOut, err = s.waitFor(ctx, q.wait, func(waiting context.Context) error { return s.awaitRun(waiting, q) })
		if err != nil {
			return Fate{}, err
		}
	}
	f, err := s.fate(ctx, q)
	if h, ok := s.host.(keepingHost); ok && err == nil && f.State == "waiting" && f.Now == nil { // only its last run says so
		last := f.Runs[0]
		if len(h.Lookup().Gone(ctx, peers.Sought{Queue: last.Queue, ID: last.ID, Since: last.Finished})) > 0 {
			if f, err = s.fate(ctx, q); f.State == "waiting" && f.Now == nil { // it may have ended just now
				f.State, f.Reason = "unknown", peers.ReasonGone
			}
		}
	}
	f.TimedOut = timedOut && f.Reason == ""
	return f, err
}

// calls handles GET /v1/messages/ID/calls?queue=Q&job=J.
func (s *Server) calls(w http.ResponseWriter, r *http.Request) {
	f := ledger.Filter{ID: pathName(r, "id"), Queue: r.URL.Query().Get("queue"), Job: r.URL.Query().Get("job")}
	if f.Queue == "" || f.Job == "" {
		s.fail(w, http.StatusBadRequest, errors.New("name the message's queue and job: ?queue=default&job=orders"))
		return
	}
	all, err := s.view.Calls(r.Context(), f)
	respond(s, w, whole(all), err)
}

var errWaiters = fmt.Errorf("%d requests are already waiting for messages; try again later", maxWaiters)

// waitFor calls await with a context that ends when the time is over or the server stops. Then timedOut is true.
func (s *Server) waitFor(ctx context.Context, longest time.Duration, await func(context.Context) error) (timedOut bool, err error) {
	select {
	case s.waiters <- struct{}{}:
		defer func() { <-s.waiters }()
	default:
		return false, errWaiters
	}
	defer park(ctx)()
	waiting, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	go func() {
		select {
		case <-s.stopping:
			cancel()
		case <-waiting.Done():
		}
	}()
	if err := await(waiting); err == nil || waiting.Err() == nil {
		return false, err
	}
	return true, nil
}

// awaitRun waits until the ledgers have the end of a message that the caller may see.
func (s *Server) awaitRun(ctx context.Context, q question) error {
	if c := callerIn(ctx); !c.Limited() || c.Covers(q.Queue, "") {
		if row, err := s.host.End(ctx, q.Queue, q.ID); err != nil || s.isOfJob(q, row.Queue, row.Job) {
			return err
		}
	}
	for { // End could return another job's message with this id
		runs, err := s.view.AllRuns(ctx, ledger.Filter{ID: q.ID, Queue: q.Queue, Limit: api.MaxPage})
		if err != nil {
			return err
		}
		own := keep(runs.Items, func(r ledger.Row) bool { return s.isOfJob(q, r.Queue, r.Job) })
		if len(own) > 0 && own[0].Final() {
			return nil
		}
		if !clock.Sleep(ctx, askAgain) {
			return ctx.Err()
		}
	}
}

// isOfJob reports whether a handler of a queue runs the job that a question names, if it names one.
func (s *Server) isOfJob(q question, queue, handler string) bool {
	if h, ok := s.host.(keepingHost); ok && q.Job != "" {
		c := h.Lookup().Config().Queues[queue]
		return handler == c.Route(q.Job)
	}
	return q.Job == "" || q.Job == handler
}

// Fate returns what the hosts know about a message now. queue may be "".
func (c *Client) Fate(ctx context.Context, queue, id string) (Fate, error) {
	return c.FateOf(ctx, host.Ref{Queue: queue, ID: id})
}

// FateOf is Fate for one message among those with the same id.
func (c *Client) FateOf(ctx context.Context, r host.Ref) (Fate, error) { return c.fateAfter(ctx, r, 0) }

func (c *Client) fateAfter(ctx context.Context, r host.Ref, wait time.Duration) (f Fate, err error) {
	query := url.Values{}
	for name, value := range map[string]string{"queue": r.Queue, "job": r.Job, "ticket": r.Ticket} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if wait > 0 {
		query.Set("wait", wait.String())
	}
	err = c.do(ctx, http.MethodGet, "/v1/messages/"+segment(r.ID)+"?"+query.Encode(), nil, &f)
	return f, err
}

// End implements Service.
func (c *Client) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	return c.Await(ctx, host.Ref{Queue: queue, ID: id})
}

// Await is the client's side of the host's method of that name.
func (c *Client) Await(ctx context.Context, r host.Ref) (*ledger.Row, error) {
	for wait := maxWait; ; {
		f, err := c.fateAfter(ctx, r, wait)
		var busy *RemoteError
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.As(err, &busy) && busy.Status == http.StatusGatewayTimeout: // a proxy is less patient
			wait = max(wait/4, askAgain)
		case wait > 0 && errors.As(err, &busy) && busy.Status == http.StatusServiceUnavailable: // too many requests are waiting
			wait = 0
			continue
		case err != nil:
			return nil, err
		case f.ended(wait > 0):
			return &f.Runs[0], nil
		case f.Reason == peers.ReasonGone:
			return nil, fmt.Errorf("message %s is gone: %w", r.ID, peers.ErrGone)
		case wait > 0:
			continue
		}
		clock.Sleep(ctx, askAgain)
		wait = cmp.Or(wait, maxWait)
	}
}

// ended reports whether the first of Runs has ended the message permanently.
func (f Fate) ended(waited bool) bool {
	if len(f.Runs) == 0 || !f.Runs[0].Final() {
		return false
	}
	if f.Ticket != "" { // only a wait goes on from a merged message
		return f.State == stateOf(f.Runs[0]) && !f.TimedOut && (waited || f.MergedInto == "")
	}
	// A death may have been undone by a replay. If the host has waited, it has decided that.
	replayed := f.Runs[0].Settlement == ledger.DeadLettered && len(f.Dead) == 0 && (f.TimedOut || (!waited && f.Now != nil))
	return !replayed
}

// fate answers from the ledgers. It looks only in the question's queue, if that has one. There it also finds dead letters that no ledger knows any more.
func (s *Server) fate(ctx context.Context, q question) (Fate, error) {
	id, queue := q.ID, q.Queue
	f := Fate{ID: id, State: "unknown", Runs: []ledger.Row{}, Dead: []drivers.DeadLetter{}}
	waiting, err := s.view.AllWaiting(ctx, ledger.Filter{ID: id, Queue: queue, Limit: api.MaxPage})
	if err != nil {
		return f, err
	}
	runs, err := s.view.AllRuns(ctx, ledger.Filter{ID: id, Queue: queue, Limit: api.MaxPage})
	now := keep(waiting.Items, func(w worker.Waiting) bool { return s.isOfJob(q, w.Queue, w.Job) })
	rows := keep(runs.Items, func(r ledger.Row) bool { return s.isOfJob(q, r.Queue, r.Job) })
	if err != nil && !(errors.Is(err, host.ErrNoLedger) && (len(now) > 0 || queue != "")) {
		return f, err
	}
	f.Runs, f.Silent, f.Missing = append(f.Runs, rows...), runs.Silent, runs.Missing
	var queues []string
	acked := len(rows) > 0 && rows[0].Settlement == ledger.Acked
	if queue != "" && len(now) == 0 && !acked { // the search may read all dead letters
		queues = append(queues, queue)
	}
	for _, row := range rows {
		if row.Settlement == ledger.DeadLettered && !slices.Contains(queues, row.Queue) {
			queues = append(queues, row.Queue)
		}
	}
	for _, queue := range queues {
		letters, err := s.letters(ctx, queue, id)
		if err != nil {
			return f, err
		}
		f.Dead = append(f.Dead, callerIn(ctx).visibleLetters(queue, keep(letters, func(l drivers.DeadLetter) bool {
			return q.Job == "" || q.Job == l.Job
		}))...)
	}
	switch {
	case len(now) > 0:
		f.Now, f.State = &now[0], "waiting"
		if now[0].Why == worker.WhyRunning {
			f.State = "running"
		}
	case len(rows) > 0:
		f.State = stateOf(rows[0])
	case len(f.Dead) > 0:
		f.State = "dead"
	}
	return f, nil
}

// letters returns the dead letters of a message. It returns none if they are gone or the broker cannot find
// them.
func (s *Server) letters(ctx context.Context, queue, id string) ([]drivers.DeadLetter, error) {
	d, err := s.host.Dead(ctx, queue)
	if err == nil {
		var ls []drivers.DeadLetter
		if ls, err = d.GetDead(ctx, id); err == nil {
			return ls, nil
		}
	}
	var unknown interface{ NotFound() bool } // the queue is no longer in the configuration
	if errors.Is(err, drivers.ErrNotFound) || errors.Is(err, drivers.ErrUnsupported) || errors.As(err, &unknown) && unknown.NotFound() {
		return nil, nil
	}
	return nil, err
}

// stateOf returns the state of a message after its latest run.
func stateOf(r ledger.Row) string {
	if r.Settlement == ledger.Acked && (r.Outcome == string(abi.Cancelled) || r.Outcome == ledger.Merged) {
		return r.Outcome
	}
	switch r.Settlement {
	case ledger.Acked:
		return "succeeded"
	case ledger.DeadLettered:
		return "dead"
	case ledger.Rejected:
		return "rejected"
	}
	return "waiting"
}
