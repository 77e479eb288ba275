package admin

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/jobname"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// targetOf returns the messages that a request's path and query select.
func targetOf(r *http.Request) host.Target {
	query := r.URL.Query()
	return host.Target{ID: pathName(r, "id"), Ticket: query.Get("ticket"), Entry: query.Get("entry"),
		Jobs: keep(query["job"], func(job string) bool { return job != "" })}
}

// targetPath is the path and query of a call that changes the messages of a target.
func targetPath(queue string, t host.Target, verb string) string {
	path := "/v1/queues/" + segment(queue) + "/messages/" + segment(t.ID) + "/" + verb
	if !t.Narrow() {
		return path
	}
	query := url.Values{"job": t.Jobs}
	if t.Ticket != "" {
		query.Set("ticket", t.Ticket)
	}
	if t.Entry != "" {
		query.Set("entry", t.Entry)
	}
	return path + "?" + query.Encode()
}

// ownTarget narrows a target to the caller's jobs. It refuses a target that names another job, whatever messages exist.
func (v view) ownTarget(ctx context.Context, queue string, t host.Target) (_ host.Target, err error) {
	c := callerIn(ctx)
	if t.Entry, err = c.unseal(sealedEntry, queue, t.Entry); err != nil || c.Covers(queue, "") {
		return t, err
	}
	for _, job := range t.Jobs {
		if err := c.Allow(queue, job); err != nil {
			return t, err
		}
	}
	if len(t.Jobs) > 0 {
		return t, nil
	}
	for _, place := range c.Places {
		job, ok := strings.CutPrefix(place, queue+"/")
		if _, isPrefix := jobname.Prefix(job); ok && isPrefix {
			return v.withKnownJobs(ctx, queue, t)
		}
		if ok && c.Owns(job) {
			t.Jobs = append(t.Jobs, job)
		}
	}
	if len(t.Jobs) == 0 {
		return t, c.Allow(queue, "")
	}
	return t, nil
}

// withKnownJobs narrows a target to the caller's jobs that have had a message with its id. A prefix stands for too many jobs to
// list them all.
func (v view) withKnownJobs(ctx context.Context, queue string, t host.Target) (host.Target, error) {
	f := ledger.Filter{Queue: queue, ID: t.ID, Limit: api.MaxPage, MaxResult: 1}
	waiting, err := v.AllWaiting(ctx, f)
	if err != nil {
		return t, err
	}
	runs, err := v.AllRuns(ctx, f)
	if err != nil && !errors.Is(err, host.ErrNoLedger) {
		return t, err
	}
	t.Jobs = nil
	for _, w := range waiting.Items {
		t.Jobs = append(t.Jobs, w.Job)
	}
	for _, r := range runs.Items {
		t.Jobs = append(t.Jobs, r.Job)
	}
	if len(t.Jobs) == 0 {
		return t, callerIn(ctx).Outside("a message that no host knows for these jobs (name its job if it still waits at the broker)")
	}
	return t, nil
}

// spareOthers refuses a customer's token a target that selects another customer's message in one of its jobs. Only its own messages
// have given it a ticket or an entry.
func (v view) spareOthers(ctx context.Context, queue string, t host.Target) error {
	c := callerIn(ctx)
	only := c.Scope.OnlyCustomer()
	h, ok := v.host.(keepingHost)
	if !ok || only == "" || t.Ticket != "" || t.Entry != "" {
		return nil
	}
	isOthers := func(job, customer string) bool {
		return slices.Contains(t.Jobs, job) && customer != "" && customer != only
	}
	held, err := v.host.AllWaiting(ctx, ledger.Filter{Queue: queue, ID: t.ID, Limit: api.MaxPage})
	atBroker, failed := h.Lookup().RowsAtBrokers(ctx, queue, t.ID)
	if slices.ContainsFunc(held.Items, func(w worker.Waiting) bool { return isOthers(w.Job, w.Customer) }) ||
		slices.ContainsFunc(atBroker, func(r ledger.Row) bool { return isOthers(r.Job, r.Customer) }) {
		return c.Outside(unknownMessage)
	}
	return errors.Join(err, failed)
}
