package admin

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/guesthand/guesthand/host"
)

// targetOf returns the messages that a request's path and query select.
func targetOf(r *http.Request) host.Target {
	query := r.URL.Query()
	return host.Target{ID: pathName(r, "id"), Ticket: query.Get("ticket"), Jobs: keep(query["job"], func(job string) bool { return job != "" })}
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
	return path + "?" + query.Encode()
}

// ownTarget narrows a target to the caller's jobs. It refuses a target that names another job, whatever messages exist.
func ownTarget(ctx context.Context, queue string, t host.Target) (host.Target, error) {
	c := callerIn(ctx)
	if c.covers(queue, "") {
		return t, nil
	}
	for _, job := range t.Jobs {
		if err := c.allow(queue, job); err != nil {
			return t, err
		}
	}
	if len(t.Jobs) > 0 {
		return t, nil
	}
	for _, place := range c.places {
		if job, ok := strings.CutPrefix(place, queue+"/"); ok {
			t.Jobs = append(t.Jobs, job)
		}
	}
	if len(t.Jobs) == 0 {
		return t, c.allow(queue, "")
	}
	return t, nil
}
