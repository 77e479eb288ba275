package client

import (
	"context"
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
	var since string
	if !f.Since.IsZero() {
		since = f.Since.Format(time.RFC3339Nano)
	}
	query := queryOf("queue", f.Queue, "job", f.Job, "id", f.ID, "customer", f.Customer, "level", f.Level, "since", since,
		"lines", strconv.Itoa(or(f.Lines, 100)))
	err = c.call(ctx, request{method: http.MethodGet, path: "/v1/logs" + query}, &l)
	return l, err
}

// UsageFilter selects and groups processor time. All fields are optional.
type UsageFilter struct {
	Month         string // in UTC, such as 2026-01, or this or last; the default is this
	By            string // day, queue, job or customer, or several with commas
	Job, Customer string
}

// Use is the processor time of one group, which has only the names of UsageFilter.By.
type Use struct {
	Day, Queue, Job, Customer string
	Runs                      int64
	CPUMS                     float64 `json:"cpu_ms"`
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
}

func (c *Customers) complete() bool { return c.Items != nil }

// Customers needs the role read.
func (c *Client) Customers(ctx context.Context) (all Customers, err error) {
	err = c.call(ctx, request{method: http.MethodGet, path: "/v1/customers", wait: time.Minute}, &all)
	return all, err
}

// Erased is the answer to an erasure. Notes say what stays, and Silent names the hosts that erase their part only when they return.
type Erased struct {
	Customer                string
	Handlers, Notes, Silent []string
}

func (e *Erased) complete() bool { return e.Customer != "" }

func (c *Client) customer(ctx context.Context, method, name, verb string) (e Erased, err error) {
	err = c.call(ctx, request{method: method, path: "/v1/customers/" + segment(name) + verb, wait: longChange}, &e)
	return e, err
}

// PauseCustomer lets no message of a customer start. It needs the role operate.
func (c *Client) PauseCustomer(ctx context.Context, name string) error {
	_, err := c.customer(ctx, http.MethodPost, name, "/pause")
	return err
}

// ResumeCustomer ends the pause of a customer.
func (c *Client) ResumeCustomer(ctx context.Context, name string) error {
	_, err := c.customer(ctx, http.MethodPost, name, "/resume")
	return err
}

// EraseCustomer deletes all that a customer has, except its usage. It needs the roles operate and deploy.
func (c *Client) EraseCustomer(ctx context.Context, name string) (Erased, error) {
	return c.customer(ctx, http.MethodDelete, name, "")
}
