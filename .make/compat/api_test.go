package compat_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// request is a call of the HTTP API.
type request struct {
	method, path, body string
	header             map[string]string
	address            string // host:port; the default is the host's socket
}

// try sends a request. The output has the HTTP status, and the body as stdout.
func (h *host) try(r request) (output, error) {
	client := h.client
	if r.address != "" {
		client = &http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	}
	req, err := http.NewRequest(r.method, "http://"+cmp.Or(r.address, "localhost")+r.path, strings.NewReader(r.body))
	if err != nil {
		return output{}, err
	}
	for name, value := range r.header {
		req.Header.Set(name, value)
	}
	resp, err := client.Do(req)
	if err != nil {
		return output{}, err
	}
	defer resp.Body.Close()
	var body []byte
	if resp.Header.Get("Content-Type") == "text/event-stream" {
		body, err = firstEvent(resp.Body)
	} else {
		body, err = io.ReadAll(resp.Body)
	}
	return output{status: resp.StatusCode, stdout: string(body)}, err
}

// call sends a request that has to succeed, and returns the body.
func (h *host) call(t *testing.T, r request) string {
	t.Helper()
	out, err := h.try(r)
	if err != nil || out.status >= 300 {
		t.Fatalf("%s: %s %s: status %d %s %v", h.name, r.method, r.path, out.status, out.stdout, err)
	}
	return out.stdout
}

func (h *host) post(t *testing.T, path, body string) string {
	t.Helper()
	return h.call(t, request{method: "POST", path: path, body: body})
}

// items returns the list that a route answers with.
func items[T any](t *testing.T, h *host, path string) []T {
	t.Helper()
	return decode[struct{ Items []T }](t, h.call(t, request{method: "GET", path: path})).Items
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return v
}

// message is a message for the probe. The queue is "work" and the job "probe", unless it names others.
type message struct {
	queue, job, id string
	do             string // what the probe does with it; see testdata/probe.js
	key, delay     string
	customer       string
	priority       string
}

// payload is the payload of every message for the probe. It is not UTF-8, so no format can keep it as text.
const payload = "\x00\xff\n"

// send sends a message, and reports whether the broker dropped it as a duplicate.
func (h *host) send(t *testing.T, m message) (duplicate bool) {
	t.Helper()
	r := request{method: "POST", body: payload, header: map[string]string{"Guesthand-Id": m.id, "X-Do": cmp.Or(m.do, "report")},
		path: "/v1/queues/" + cmp.Or(m.queue, "work") + "/jobs/" + cmp.Or(m.job, "probe")}
	if m.delay != "" {
		r.path += "?delay=" + m.delay
	}
	if m.key != "" {
		r.header["Idempotency-Key"] = m.key
	}
	if m.priority != "" {
		r.header["Guesthand-Priority"] = m.priority
	}
	if m.customer != "" {
		r.header["X-Customer"] = m.customer
	}
	return decode[struct{ Duplicate bool }](t, h.call(t, r)).Duplicate
}

// run is a row of the ledger.
type run struct {
	ID, Job, Outcome, Cause, Error, Result, Settlement string
	Attempt, Code                                      int
	DelayMS                                            int64  `json:"delay_ms"`
	ResultBase64                                       string `json:"result_base64"`
}

// runs returns the runs in this host's own ledger that match a query, newest first.
func (h *host) runs(t *testing.T, query string) []run {
	t.Helper()
	return items[run](t, h, "/v1/runs?here=true&limit=1000&"+query)
}

// ran waits until this host has run a message n times, and returns the first run.
func (h *host) ran(t *testing.T, id string, n int) run {
	t.Helper()
	var runs []run
	h.eventually(t, func() error {
		runs = h.runs(t, "id="+id)
		if len(runs) < n {
			return fmt.Errorf("message %s has %d of %d runs: %+v", id, len(runs), n, runs)
		}
		return nil
	})
	return runs[len(runs)-1]
}

// result waits until a message has succeeded on this host, and returns its result. The probe fails only on request, so
// the test ends if the message becomes a dead letter for another reason.
func (h *host) result(t *testing.T, id string) string {
	t.Helper()
	var runs []run
	h.eventually(t, func() error {
		runs = h.runs(t, "id="+id)
		if len(runs) > 0 && runs[0].Settlement == "dead" && runs[0].Error != askedToFail {
			t.Fatalf("on the %s's host, message %s has become a dead letter: %s", h.name, id, runs[0].Error)
		}
		if runs = slices.DeleteFunc(runs, func(r run) bool { return r.Settlement != "acked" }); len(runs) == 0 {
			return fmt.Errorf("message %s has not succeeded", id)
		}
		return nil
	})
	return runs[0].Result
}

// promote starts a delayed message now. It waits for the message to be delayed, since a host may still hold it.
func (h *host) promote(t *testing.T, id string) {
	t.Helper()
	h.eventually(t, func() error {
		out, err := h.try(request{method: "POST", path: "/v1/queues/work/messages/" + id + "/promote"})
		check(t, err)
		return equal("status of promoting "+id+" "+out.stdout, out.status, http.StatusOK)
	})
}

// queueState is an item of /v1/queues.
type queueState struct {
	Queue    string
	Delayed  int
	InFlight int `json:"in_flight"`
	Paused   bool
	Pauses   []struct{ Job string }
}

func (h *host) queue(t *testing.T, name string) queueState {
	t.Helper()
	all := items[queueState](t, h, "/v1/queues")
	i := slices.IndexFunc(all, func(q queueState) bool { return q.Queue == name })
	if i < 0 {
		t.Fatalf("the %s's host does not list the queue %s", h.name, name)
	}
	return all[i]
}

// deadEntry returns the entry of a message's dead letter in the queue "work".
func (h *host) deadEntry(t *testing.T, id string) string {
	t.Helper()
	letters := items[struct{ Entry string }](t, h, "/v1/queues/work/dead/"+id)
	if len(letters) != 1 {
		t.Fatalf("the %s's host finds %d dead letters of message %s, want 1", h.name, len(letters), id)
	}
	return letters[0].Entry
}
