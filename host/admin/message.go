package admin

import (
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
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/worker"
)

const (
	// maxWait is how long a request can wait for the end of a message, and maxWaiters the most requests that
	// wait at the same time.
	maxWait    = time.Minute
	maxWaiters = 128
	// askAgain is the interval at which a client asks if it may not wait.
	askAgain = time.Second
)

// Fate is what the hosts know about a message.
type Fate struct {
	ID string `json:"id"`
	// State is running, waiting, succeeded, cancelled, dead, rejected or unknown. Unknown means that the
	// message waits for its first run at a broker that cannot find it, or ended too long ago.
	State string `json:"state"`
	// Now says where an unfinished message runs, or what it waits for. It is nil if no host knows.
	Now  *worker.Waiting      `json:"now"`
	Runs []ledger.Row         `json:"runs"` // newest first, including stalls and interruptions
	Dead []drivers.DeadLetter `json:"dead"` // the current dead letters; empty if the broker cannot list them without consuming them
	// Silent names the hosts that did not answer.
	Silent []string `json:"silent,omitempty"`
	// TimedOut: the request waited for the end of the message, and its time was over first.
	TimedOut bool `json:"timed_out,omitempty"`
	// Redacted: the token may not see the results of the runs.
	Redacted bool `json:"redacted,omitempty"`
}

// message handles GET /v1/messages/ID. With ?wait=30s, it waits for the end of the message first.
func (s *Server) message(w http.ResponseWriter, r *http.Request) {
	id := pathName(r, "id")
	queue := r.URL.Query().Get("queue")
	if c := callerOf(r); !c.sees(queue, "") {
		s.fail(w, http.StatusForbidden, c.outside(fmt.Sprintf("queue %.100q", queue)))
		return
	}
	if r.URL.Query().Get("strict") == "true" {
		// Dead only opens the queue. Its other errors must not hide what the ledgers know.
		if _, err := s.host.Dead(r.Context(), queue); statusOf(err) == http.StatusNotFound {
			s.fail(w, http.StatusNotFound, err)
			return
		}
	}
	timedOut := false
	if v := r.URL.Query().Get("wait"); v != "" {
		wait, err := config.ParseDuration(v)
		if err != nil || wait < 0 {
			s.fail(w, http.StatusBadRequest, fmt.Errorf("wait: %q is not a duration; write 30s, at most %s", v, maxWait))
			return
		}
		status, err := s.awaitEnd(r.Context(), queue, id, min(wait, maxWait))
		if timedOut = errors.Is(err, errNotEnded); err != nil && !timedOut {
			s.fail(w, status, err)
			return
		}
	}
	f, err := s.fate(r.Context(), id, queue)
	f.TimedOut = timedOut
	f.Redacted = !callerOf(r).has(send | operate)
	respond(s, w, f, err)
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

var errNotEnded = errors.New("the message has not ended")

// awaitEnd returns when the message has ended. If the time is over or the server stops first, it returns errNotEnded.
func (s *Server) awaitEnd(ctx context.Context, queue, id string, wait time.Duration) (status int, err error) {
	select {
	case s.waiters <- struct{}{}:
		defer func() { <-s.waiters }()
	default:
		return http.StatusServiceUnavailable, fmt.Errorf("%d requests are already waiting for messages; try again later", maxWaiters)
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	go func() {
		select {
		case <-s.stopping:
			cancel()
		case <-waiting.Done():
		}
	}()
	switch row, err := s.host.End(waiting, queue, id); {
	case row != nil && !callerIn(ctx).sees(row.Queue, row.Job): // a client would ask again at once, without end
		return http.StatusForbidden, callerIn(ctx).outside("a message of another queue or job")
	case err == nil:
		return 0, nil
	case waiting.Err() != nil:
		return 0, errNotEnded
	default:
		return statusOf(err), err
	}
}

// Fate returns what the hosts know about a message now. queue may be "".
func (c *Client) Fate(ctx context.Context, queue, id string) (f Fate, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/messages/"+segment(id)+"?queue="+url.QueryEscape(queue), nil, &f)
	return f, err
}

// End implements Service.
func (c *Client) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	path := "/v1/messages/" + segment(id)
	for wait := true; ; {
		var f Fate
		query := url.Values{}
		if queue != "" {
			query.Set("queue", queue)
		}
		if wait {
			query.Set("wait", maxWait.String())
		}
		err := c.do(ctx, http.MethodGet, path+"?"+query.Encode(), nil, &f)
		var busy *RemoteError
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case wait && errors.As(err, &busy) && busy.Status == http.StatusServiceUnavailable: // too many requests are waiting
			wait = false
			continue
		case err != nil:
			return nil, err
		case len(f.Runs) > 0 && f.Runs[0].Final() && !f.replayed(wait):
			return &f.Runs[0], nil
		}
		if !wait {
			select {
			case <-time.After(askAgain):
			case <-ctx.Done():
			}
			wait = true
		}
	}
}

// replayed reports whether the last run is a death that may have been undone. If the host has waited, it has decided that.
func (f Fate) replayed(waited bool) bool {
	return f.Runs[0].Settlement == ledger.DeadLettered && len(f.Dead) == 0 && (f.TimedOut || !waited && f.Now != nil)
}

// fate looks only in queue, if it is not "". There it also finds dead letters that no ledger knows any more.
func (s *Server) fate(ctx context.Context, id, queue string) (Fate, error) {
	f := Fate{ID: id, State: "unknown", Runs: []ledger.Row{}, Dead: []drivers.DeadLetter{}}
	waiting, err := s.view.AllWaiting(ctx, ledger.Filter{ID: id, Queue: queue, Limit: 1})
	if err != nil {
		return f, err
	}
	runs, err := s.view.AllRuns(ctx, ledger.Filter{ID: id, Queue: queue, Limit: maxPage})
	now, rows := waiting.Items, runs.Items
	if err != nil && !(errors.Is(err, host.ErrNoLedger) && (len(now) > 0 || queue != "")) {
		return f, err
	}
	f.Runs, f.Silent = append(f.Runs, rows...), runs.Silent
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
		f.Dead = append(f.Dead, callerIn(ctx).visibleLetters(queue, letters)...)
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
