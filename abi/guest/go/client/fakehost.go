package client

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

type fakeCohort struct {
	Cohort
	opened  wireCohort
	members []*Recorded
}

// fakeRequest has the fields of all JSON bodies.
type fakeRequest struct {
	wireCohort
	Messages []wireMessage
}

// RoundTrip implements http.RoundTripper.
func (h *fakeHost) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	status, answer := h.answer(r.URL, body)
	text, err := json.Marshal(answer)
	if err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(bytes.NewReader(text))}, nil
}

func refuse(status int, text string) (int, any) {
	return status, map[string]wireError{"error": {Text: text}}
}

func (h *fakeHost) answer(u *url.URL, body []byte) (status int, answer any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	kind, rest, _ := strings.Cut(strings.TrimPrefix(u.Path, "/v1/"), "/")
	name, verb, _ := strings.Cut(rest, "/")
	query := u.Query()
	if kind != "queues" && kind != "messages" && kind != "tree" && kind != "cohorts" {
		return refuse(http.StatusUnprocessableEntity, "a Fake has only messages, signals and cohorts; test this call with a host")
	}
	if verb == "signals/-" {
		h.signals = append(h.signals, RecordedSignal{name, query.Get("name"), body})
		return http.StatusOK, signalAnswer{[]string{}}
	}
	if kind == "tree" {
		return h.tree(h.latest(query.Get("queue"), query.Get("id"), query.Get("ticket")), name == "cancel")
	}
	if query.Has("id") {
		return h.message(query.Get("queue"), query.Get("id"), query.Get("ticket"), verb == "messages/-/cancel")
	}
	var r fakeRequest
	if err := json.Unmarshal(body, &r); len(body) > 0 && err != nil {
		return refuse(http.StatusBadRequest, err.Error())
	}
	if kind == "cohorts" {
		return h.cohort(name, verb, query.Get("state"), r)
	}
	var sent sendAnswer
	for _, w := range r.Messages {
		m, duplicate := h.take(name, "", w)
		sent.Messages = append(sent.Messages, wireSent{ID: &m.ID, Ticket: m.ticket, Duplicate: duplicate})
	}
	return http.StatusOK, sent
}

func (h *fakeHost) find(matches func(*Recorded) bool) *Recorded {
	for _, m := range h.messages {
		if matches(m) {
			return m
		}
	}
	return nil
}

func (h *fakeHost) take(queue, cohort string, w wireMessage) (m *Recorded, duplicate bool) {
	if w.Key != "" {
		if first := h.find(func(m *Recorded) bool { return m.Queue == queue && m.Job == w.Job && m.Key == w.Key }); first != nil {
			return first, true
		}
	}
	m = &Recorded{Queue: queue, Job: w.Job, ID: or(w.ID, newID()), Key: w.Key, Payload: w.Payload, Priority: w.Priority,
		Headers: map[string]string{}, Cohort: cohort, State: "waiting"}
	if w.NotBefore != nil {
		m.NotBefore = *w.NotBefore
	}
	for name, values := range w.Headers {
		m.Headers[name] = values[0]
	}
	m.ticket = m.Headers[headerTicket]
	delete(m.Headers, headerTicket)
	h.messages = append(h.messages, m)
	if handler := h.handlers[m.Job]; handler != nil {
		m.end(handler(*m))
	}
	return m, false
}

func (m *Recorded) end(result any, err error) {
	m.State = "succeeded"
	if err == nil {
		m.outcome.Binary, err = encode(result)
	}
	if err != nil {
		m.State = "dead"
		m.outcome.Error = err.Error()
	}
}

func (h *fakeHost) latest(queue, id, ticket string) (m *Recorded) {
	for _, one := range h.messages {
		if one.Queue == queue && one.ID == id && (ticket == "" || ticket == one.ticket) {
			m = one
		}
	}
	return m
}

// tree has only the message itself, because a Fake's handlers send nothing.
func (h *fakeHost) tree(m *Recorded, cancel bool) (int, any) {
	if m == nil {
		return refuse(http.StatusNotFound, "there is no such message")
	}
	if cancel {
		if m.State == "waiting" {
			m.State = "cancelled"
		}
		return http.StatusOK, cancelledTree{m.ID}
	}
	t := Tree{State: m.State, Ended: m.State != "waiting", Total: 1}
	switch m.State {
	case "waiting":
		t.State, t.Waiting = "running", 1
	case "dead":
		t.State, t.Dead, t.Failures = "failed", 1, []TreeFailure{{m.Queue, m.Job, m.ID, m.State, m.outcome.Error}}
	case "cancelled":
		t.Cancelled = 1
	default:
		t.Succeeded = 1
	}
	return http.StatusOK, t
}

func (h *fakeHost) message(queue, id, ticket string, cancel bool) (int, any) {
	m := h.latest(queue, id, ticket)
	switch {
	case m == nil && cancel:
		return refuse(http.StatusNotFound, "there is no message "+id)
	case m == nil:
		return http.StatusOK, fate{State: "unknown"}
	case cancel && m.State != "waiting":
		return refuse(http.StatusConflict, "message "+id+" has ended")
	case cancel:
		m.State = "cancelled"
	}
	return http.StatusOK, fate{State: m.State, Runs: []wireResult{m.outcome}}
}

func (h *fakeHost) cohort(id, verb, state string, r fakeRequest) (int, any) {
	if id == "" {
		id = h.open(r.wireCohort)
	}
	c := h.cohorts[id]
	switch {
	case c == nil:
		return refuse(http.StatusNotFound, "there is no cohort "+id)
	case verb == "messages" && c.State != "open":
		return refuse(http.StatusConflict, "cohort "+id+" is "+c.State)
	case verb == "messages":
		for _, w := range r.Messages {
			m, _ := h.take(c.Queue, id, w)
			c.members = append(c.members, m)
		}
		return http.StatusOK, addAnswer{len(r.Messages)}
	case verb == "members":
		return http.StatusOK, memberPage{Items: c.inState(state)}
	case verb == "seal" && c.State == "open":
		c.State = "sealed"
	case verb == "cancel" && c.Ended.IsZero():
		for _, m := range c.inState("waiting") {
			c.members[m.Number].State = "cancelled"
		}
		h.close(c, "cancelled")
	}
	h.count(c)
	return http.StatusOK, c.Cohort
}

func (h *fakeHost) open(opened wireCohort) (id string) {
	for id, c := range h.cohorts {
		if c.opened.Key == opened.Key {
			return id
		}
	}
	id = newID()
	h.cohorts[id] = &fakeCohort{Cohort: Cohort{ID: id, Queue: opened.Queue, State: "open"}, opened: opened}
	return id
}

func (c *fakeCohort) inState(state string) []wireMember {
	members := []wireMember{}
	for i, m := range c.members {
		if state == "" || m.State == state {
			members = append(members, wireMember{wireResult: m.outcome, Number: i, ID: m.ID, State: m.State})
		}
	}
	return members
}

func (h *fakeHost) count(c *fakeCohort) {
	c.Total = len(c.members)
	c.Waiting = len(c.inState("waiting"))
	c.Succeeded = len(c.inState("succeeded"))
	c.Dead = len(c.inState("dead"))
	c.Cancelled = len(c.inState("cancelled"))
	held := c.opened.Hold && c.Dead > 0
	if c.State == "sealed" && c.Waiting == 0 && !held {
		h.close(c, "done")
	}
}

func (h *fakeHost) close(c *fakeCohort, state string) {
	c.State = state
	c.Ended = time.Now()
	if c.opened.Then != nil {
		closing, _ := h.take(c.Queue, "", *c.opened.Then)
		c.ClosingID = closing.ID
	}
}
