package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"
)

const (
	longPoll  = 20 * time.Second       // how long a host holds a question about the end of a message
	shortPoll = 500 * time.Millisecond // the interval of questions about progress
)

// Progress is the last report of a run.
type Progress struct {
	Fraction float64 // from 0 to 1; negative if the run does not know it
	Text     string
}

// Status is the state of a message.
type Status struct {
	// State is waiting, running, succeeded, dead, rejected, cancelled, merged or unknown. On some brokers, a message is
	// unknown until its first run.
	State    string
	Progress *Progress // nil unless it runs and has reported some
	Result   []byte    // after a success
	Error    string    // of its last run
	Reason   string    // erased or gone, if no run has made it cancelled or unknown
}

// wireResult is a result as text or, if it is not UTF-8, as bytes.
type wireResult struct {
	Text   string `json:"result"`
	Binary []byte `json:"result_base64"`
	Error  string `json:"error"`
}

func (r wireResult) bytes() []byte { return append(r.Binary, r.Text...) }

type fate struct {
	State  string `json:"state"`
	Reason string `json:"reason"`
	Now    struct {
		Progress *struct {
			Fraction *float64
			Text     string
		}
	} `json:"now"`
	Runs     []wireResult              `json:"runs"`
	Dead     []struct{ Reason string } `json:"dead"`
	TimedOut bool                      `json:"timed_out"`
	Redacted bool                      `json:"redacted"`
	// MergedInto is set by a host that can wait for the message that runs in place of this one.
	MergedInto string `json:"merged_into,omitempty"`

	waited bool // the request had a wait
}

func (f *fate) complete() bool { return f.State != "" && (f.State != "succeeded" || len(f.Runs) > 0) }

func (f *fate) status() Status {
	s := Status{State: f.State, Reason: f.Reason}
	if len(f.Runs) > 0 {
		s.Error = f.Runs[0].Error
	}
	if len(f.Dead) > 0 {
		s.Error = or(s.Error, f.Dead[0].Reason)
	}
	if f.State == "succeeded" {
		s.Result = f.Runs[0].bytes()
	}
	if p := f.Now.Progress; p != nil {
		s.Progress = &Progress{Fraction: -1, Text: p.Text}
		if p.Fraction != nil {
			s.Progress.Fraction = *p.Fraction
		}
	}
	return s
}

// failed reports an end without a result. If the host has waited in vain for a dead message, it was replayed.
func (f *fate) failed() bool {
	if f.State == "dead" {
		return len(f.Dead) > 0 || !f.TimedOut
	}
	if f.State == "merged" { // only a wait goes on to the other message
		return f.waited || f.MergedInto == ""
	}
	return f.State == "rejected" || f.State == "cancelled" || f.Reason != ""
}

// query names the message outside the path, where an id such as ".." would get lost.
func (s Sent) query() (string, error) {
	if s.ID == "" {
		return "", fail(ErrInvalid, "the message has no id; this broker does not name the first message of a duplicate")
	}
	query := url.Values{"id": {s.ID}, "queue": {s.Queue}}
	if s.Job != "" {
		query.Set("job", s.Job)
	}
	if s.Ticket != "" {
		query.Set("ticket", s.Ticket)
	}
	return query.Encode(), nil
}

// ask gets the fate of a message, after its end or the wait.
func (c *Client) ask(ctx context.Context, s Sent, wait time.Duration) (f fate, err error) {
	query, err := s.query()
	if err != nil {
		return f, err
	}
	err = c.repeat(ctx, wait, func(host string) error {
		r := request{method: http.MethodGet, path: "/v1/messages/-?strict=true&" + query, wait: wait}
		if wait > 0 {
			r.path += "&wait=" + wait.String()
		}
		f.waited = wait > 0
		wait = 0 // a host with too many waiting requests still answers a plain one
		return c.once(ctx, host, r, &f)
	})
	if err == nil && f.Redacted {
		err = fail(ErrForbidden, "the token needs the role send to see results")
	}
	return f, err
}

// Status returns the state of a message now.
func (c *Client) Status(ctx context.Context, s Sent) (Status, error) {
	f, err := c.ask(ctx, s, 0)
	if err != nil {
		return Status{}, err
	}
	return f.status(), nil
}

// Wait returns the result of a message, after any retries. A merged message has the result of the one that runs in its place.
// Give ctx a deadline. If the message ends in another way, the error is ErrFailed. onProgress, which may be nil, is called
// when the progress has changed.
func (c *Client) Wait(ctx context.Context, s Sent, onProgress func(Progress)) ([]byte, error) {
	poll := longPoll
	if onProgress != nil {
		poll = shortPoll
	}
	var last *Progress
	for {
		asked := time.Now()
		f, err := c.ask(ctx, s, poll)
		if err != nil && ctx.Err() != nil {
			return nil, fail(ErrTimeout, "the end of message %s is not known yet: %w", s.ID, ctx.Err())
		}
		if err != nil {
			return nil, err
		}
		switch now := f.status(); {
		case now.State == "succeeded":
			return now.Result, nil
		case f.failed():
			return nil, fail(ErrFailed, "message %s is %s: %s", s.ID, now.State, or(now.Error, or(now.Reason, "it has no result")))
		case onProgress != nil && now.Progress != nil && (last == nil || *last != *now.Progress):
			last = now.Progress
			onProgress(*last)
		}
		if err := sleep(ctx, shortPoll/2-time.Since(asked)); err != nil {
			return nil, err
		}
	}
}

// Cancel stops or removes a message. The error is ErrConflict if it has ended in another way.
func (c *Client) Cancel(ctx context.Context, s Sent) error {
	query, err := s.query()
	if err != nil {
		return err
	}
	err = c.call(ctx, request{method: http.MethodPost, path: "/v1/queues/" + segment(s.Queue) + "/messages/-/cancel?" + query}, &fate{})
	if errors.Is(err, ErrConflict) || errors.Is(err, ErrNotFound) { // an earlier try may have cancelled it
		if now, unknown := c.Status(ctx, s); unknown == nil && now.State == "cancelled" {
			return nil
		}
	}
	return err
}

type signalAnswer struct {
	Waited []string `json:"waited"`
}

func (a *signalAnswer) complete() bool { return a.Waited != nil }

// Signal sends a signal to the durable handlers of a queue. The payload is encoded like that of a Message.
func (c *Client) Signal(ctx context.Context, queue, name string, payload any) error {
	_, err := c.Wake(ctx, queue, name, payload)
	return err
}

// Wake is Signal, and returns the ids of the messages that were waiting for the signal.
func (c *Client) Wake(ctx context.Context, queue, name string, payload any) (waited []string, err error) {
	if name == "" {
		return nil, fail(ErrInvalid, "the signal has no name")
	}
	path := "/v1/queues/" + segment(queue) + "/signals/-?name=" + url.QueryEscape(name)
	var answer signalAnswer
	err = c.call(ctx, request{method: http.MethodPost, path: path, body: payload}, &answer)
	return answer.Waited, err
}
