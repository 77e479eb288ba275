package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// CohortOptions describe a cohort: messages that are counted together. All fields are optional.
type CohortOptions struct {
	Then    *Message      // sent when all members have ended; its Delay counts from then
	Name    string        // for the dashboard
	Key     string        // the same key opens the same cohort
	Timeout time.Duration // after this time it ends by itself
	Hold    bool          // dead letters hold Then back until they are replayed or dropped
}

// Cohort is the state of a cohort.
type Cohort struct {
	ID    string
	Queue string
	State string // open, sealed, done, cancelling, cancelled or expired

	Total, Waiting, Succeeded, Dead, Cancelled int

	Ended     time.Time // zero until it has ended
	ClosingID string    `json:"closing_id"` // the id of Then, once it is sent
	Reason    string    // erased, if Then is gone with its customer
}

func (c *Cohort) complete() bool { return c.ID != "" && c.State != "" }

// Member is a message of a cohort.
type Member struct {
	Number   int // from 0, in the order of adding
	ID       string
	State    string // waiting, succeeded, dead or cancelled
	Result   []byte
	Error    string
	TooLarge bool   // the result was not kept
	Reason   string // erased, if only Number and State are left
}

type wireCohort struct {
	Queue   string       `json:"queue"`
	Name    string       `json:"name,omitempty"`
	Key     string       `json:"key"`
	Timeout string       `json:"timeout,omitempty"`
	Hold    bool         `json:"hold,omitempty"`
	Then    *wireMessage `json:"then,omitempty"`
}

// OpenCohort opens a cohort in a queue. Add its members, and then seal it.
func (c *Client) OpenCohort(ctx context.Context, queue string, o CohortOptions) (opened Cohort, err error) {
	body := wireCohort{Queue: queue, Name: o.Name, Key: or(o.Key, newID()), Hold: o.Hold}
	if o.Timeout != 0 {
		body.Timeout = fmt.Sprintf("%dms", o.Timeout.Milliseconds())
	}
	if o.Then != nil {
		then, err := o.Then.wire(c.trace(ctx))
		if err != nil {
			return opened, err
		}
		if o.Then.Delay > 0 {
			then.setHeader("Guesthand-Cohort-Delay", strconv.FormatInt(o.Then.Delay.Milliseconds(), 10))
		}
		body.Then = &then
	}
	err = c.call(ctx, request{method: http.MethodPost, path: "/v1/cohorts", body: body}, &opened)
	return opened, err
}

type addAnswer struct{ Count int }

func (a *addAnswer) complete() bool { return a.Count > 0 }

// AddMembers sends messages as members of a cohort. They cannot have a Key. It returns how many of them, from the first
// on, the host has confirmed.
func (c *Client) AddMembers(ctx context.Context, id string, ms []Message) (added int, err error) {
	err = c.inBatches(ctx, ms, func(wire []wireMessage) error {
		var got addAnswer
		body := map[string]any{"key": newID(), "messages": wire}
		err := c.call(ctx, request{method: http.MethodPost, path: "/v1/cohorts/" + segment(id) + "/messages", body: body}, &got)
		added += got.Count
		return err
	})
	return added, err
}

func (c *Client) cohort(ctx context.Context, method, id, verb string) (now Cohort, err error) {
	err = c.call(ctx, request{method: method, path: "/v1/cohorts/" + segment(id) + verb}, &now)
	return now, err
}

// SealCohort says that all members are added. Only then can the cohort be done.
func (c *Client) SealCohort(ctx context.Context, id string) (Cohort, error) {
	return c.cohort(ctx, http.MethodPost, id, "/seal")
}

// CancelCohort cancels the members that have not ended.
func (c *Client) CancelCohort(ctx context.Context, id string) (Cohort, error) {
	return c.cohort(ctx, http.MethodPost, id, "/cancel")
}

// Cohort returns the state of a cohort now.
func (c *Client) Cohort(ctx context.Context, id string) (Cohort, error) {
	return c.cohort(ctx, http.MethodGet, id, "")
}

// WaitCohort returns a cohort when it has ended in any way. Give ctx a deadline.
func (c *Client) WaitCohort(ctx context.Context, id string) (Cohort, error) {
	for {
		now, err := c.Cohort(ctx, id)
		if err != nil || !now.Ended.IsZero() {
			return now, err
		}
		if err := sleep(ctx, shortPoll); err != nil {
			return now, err
		}
	}
}

type wireMember struct {
	wireResult
	Number    int
	ID, State string
	Reason    string
	TooLarge  bool `json:"too_large"`
}

type memberPage struct {
	Items []wireMember
	Next  int
}

func (p *memberPage) complete() bool { return p.Items != nil }

// Members calls each for the members in a state, or all for "", until it returns false.
func (c *Client) Members(ctx context.Context, id, state string, each func(Member) bool) error {
	for from := 0; ; {
		var page memberPage
		path := fmt.Sprintf("/v1/cohorts/%s/members?state=%s&from=%d", segment(id), url.QueryEscape(state), from)
		if err := c.call(ctx, request{method: http.MethodGet, path: path}, &page); err != nil {
			return err
		}
		for _, m := range page.Items {
			if !each(Member{m.Number, m.ID, m.State, m.bytes(), m.Error, m.TooLarge, m.Reason}) {
				return nil
			}
		}
		if page.Next <= from {
			return nil
		}
		from = page.Next
	}
}
