package client

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"
)

// LogFilter selects lines. All fields are optional.
type LogFilter struct {
	Queue, Job, ID, Customer string
	Level                    string // the lowest: debug, info, warn or error
	Since                    time.Time
	Lines                    int // the default is 100
}

// Logs are the newest lines that handlers have logged, the oldest first.
type Logs struct {
	Items []struct {
		Time                                  time.Time
		Level, Text, Queue, Job, ID, Customer string
		Attempt                               int
	}
	More bool // there may be older lines
	// Silent names the hosts that did not answer, and Missing has other reasons why lines may be missing.
	Silent, Missing []string
}

func (l *Logs) complete() bool { return l.Items != nil }

// Logs needs the role inspect or operate.
func (c *Client) Logs(ctx context.Context, f LogFilter) (l Logs, err error) {
	query := queryOf("queue", f.Queue, "job", f.Job, "id", f.ID, "customer", f.Customer, "level", f.Level, "since", momentOf(f.Since),
		"lines", strconv.Itoa(or(f.Lines, 100)))
	err = c.call(ctx, request{method: http.MethodGet, path: "/v1/logs" + query}, &l)
	return l, err
}

// UsageFilter selects and groups processor time. All fields are optional.
type UsageFilter struct {
	Month         string // in UTC, such as 2026-01, or this or last; the default is this
	By            string // day, queue, job, customer or plan, or several with commas
	Job, Customer string
}

// Use is the processor time of one group, which has only the names of UsageFilter.By.
type Use struct {
	Day, Queue, Job, Customer string
	Runs                      int64
	CPUMS                     float64 `json:"cpu_ms"`
	Plan                      string
	// Life tells apart the customers that have had one name, and Erased is true for all but the present one.
	Life   string
	Erased bool
}

// Usage is the processor time of a period. Before you bill, check that Silent, Unshared and CutShort are empty.
type Usage struct {
	Since, Until     time.Time
	Items            []Use
	Total            Use
	Silent, Unshared []string
	CutShort         []struct{ Host string } `json:"cut_short"`
}

func (u *Usage) complete() bool { return !u.Until.IsZero() }

// Usage needs the role read.
func (c *Client) Usage(ctx context.Context, f UsageFilter) (u Usage, err error) {
	query := queryOf("month", or(f.Month, "this"), "by", f.By, "job", f.Job, "customer", f.Customer)
	err = c.call(ctx, request{method: http.MethodGet, path: "/v1/usage" + query, wait: time.Minute}, &u)
	return u, err
}

// Customers lists customers. Silent names the hosts and brokers whose part may be missing.
type Customers struct {
	Items []struct {
		Customer     string
		Handlers     []string
		Paused       time.Time // zero unless it is paused
		WaitingBytes int64     `json:"waiting_bytes"`
		Dead         int
		Runs         int64   // in this month
		CPUMS        float64 `json:"cpu_ms"`
	}
	Silent []string
	// Details has more about each item, by the customer's name. Further fields in Items would change its type.
	Details map[string]CustomerDetails
}

// CustomerDetails are the plans and the backlog of a customer.
type CustomerDetails struct {
	Plans        []string
	PausedPartly bool `json:"paused_partly"` // the pause leaves some of its jobs running
	Waiting      int  // messages
}

// customerList reads one answer into both the Items and the Details.
type customerList Customers

func (l *customerList) complete() bool { return l.Items != nil }

func (l *customerList) UnmarshalJSON(text []byte) error {
	var details page[CustomerDetails]
	if err := or(json.Unmarshal(text, (*Customers)(l)), json.Unmarshal(text, &details)); err != nil {
		return err
	}
	l.Details = map[string]CustomerDetails{}
	for i, item := range l.Items {
		l.Details[item.Customer] = details.Items[i]
	}
	return nil
}

// Customers needs the role read.
func (c *Client) Customers(ctx context.Context) (all Customers, err error) {
	err = c.call(ctx, request{method: http.MethodGet, path: "/v1/customers", wait: time.Minute}, (*customerList)(&all))
	return all, err
}

// Erased is the answer to an erasure. Notes say what stays, and Silent names the hosts that erase their part only when they return.
type Erased struct {
	Customer                string
	Handlers, Notes, Silent []string
}

func (e *Erased) complete() bool { return e.Customer != "" }

func (c *Client) customer(ctx context.Context, method, name, verb string, out answer) error {
	return c.call(ctx, request{method: method, path: "/v1/customers/" + segment(name) + verb, wait: longChange}, out)
}

// PauseCustomer lets no message of a customer start. It needs the role operate.
func (c *Client) PauseCustomer(ctx context.Context, name string) error {
	return c.customer(ctx, http.MethodPost, name, "/pause", &Erased{})
}

// ResumeCustomer ends the pause of a customer.
func (c *Client) ResumeCustomer(ctx context.Context, name string) error {
	return c.customer(ctx, http.MethodPost, name, "/resume", &Erased{})
}

// EraseCustomer deletes all that a customer has, except its usage. It needs the roles operate and deploy.
func (c *Client) EraseCustomer(ctx context.Context, name string) (e Erased, err error) {
	err = c.customer(ctx, http.MethodDelete, name, "", &e)
	return e, err
}

// Holdings are what an erasure would delete. Runs counts the runs in the hosts' ledgers, and History those in the history.
type Holdings struct {
	Erased
	Secrets, Values, Schedules, Waiting, Dead, Results, Runs, History int
}

// PreviewErasure returns what EraseCustomer would delete now. It needs the role operate.
func (c *Client) PreviewErasure(ctx context.Context, name string) (h Holdings, err error) {
	err = c.customer(ctx, http.MethodGet, name, "", &h)
	return h, err
}

// PlanChange is the move of a customer to a plan.
type PlanChange struct {
	Customer, Plan string
	Handlers       []MovedHandler
	HeldSchedules  []string `json:"held_schedules"` // for which the plan has no room
	Notes          []string
}

// MovedHandler is a handler in a PlanChange.
type MovedHandler struct {
	Job     string
	From    string   // its plan before the move
	Lowered []string // a text for each setting that gets the plan's value
}

func (p *PlanChange) complete() bool { return p.Plan != "" }

// PreviewPlan returns what ChangePlan would do, and changes nothing. Both need the role deploy.
func (c *Client) PreviewPlan(ctx context.Context, customer, plan string) (p PlanChange, err error) {
	err = c.customer(ctx, http.MethodGet, customer, "/plans/"+segment(plan), &p)
	return p, err
}

// ChangePlan moves all handlers of a customer to a plan. The error is ErrRefused if they are too many. After other errors, repeat the call.
func (c *Client) ChangePlan(ctx context.Context, customer, plan string) (p PlanChange, err error) {
	err = c.customer(ctx, http.MethodPut, customer, "/plans/"+segment(plan), &p)
	return p, err
}
