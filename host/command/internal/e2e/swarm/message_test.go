package swarm_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

var customerNames = []string{"acme", "globex"}

// message is the plan for one message, and what the operator knows of it.
type message struct {
	name                 string // unique; also its result, and its id if the operator chooses that
	queue, job, customer string
	headers              []string // names and values in turn
	delay                time.Duration
	steps                string // for the actor
	deaths               int    // how often it becomes a dead letter before a replay succeeds
	plain                bool   // later features must not shape it
	repeats              bool   // a schedule sends it again and again

	parent   *message // the message whose run sends it
	children []*message
	cohort   *cohort // of which it is a member or the closing message

	sending span // the operator's request, if that has been confirmed
	ticket  string
	// excuse says why it need not run to its end, or is "". world.excuse adds what follows from erasures, restores and its parent.
	excuse  string
	dropped bool // the operator may have dropped its dead letter
}

// step returns a step for the actor.
func step(letter rune, n int64, a, b string) string {
	return fmt.Sprintf("%c%d %d %d\n%s%s", letter, n, len(a), len(b), a, b)
}

// newMessage plans a message, which all features shape.
func (w *world) newMessage(parent *message, prepare ...func(*message)) *message {
	m := &message{name: fmt.Sprintf("m%03d", len(w.messages)), parent: parent, queue: pick(w, queues...),
		job: pick(w, "work", "work", "other"), customer: pick(w, append(customerNames, "")...)}
	w.messages = append(w.messages, m)
	if parent != nil {
		parent.children = append(parent.children, m)
	}
	for _, f := range prepare {
		f(m)
	}
	for _, f := range w.on {
		if f.shape != nil && !m.plain {
			f.shape(m)
		}
	}
	w.note("%s", m)
	return m
}

func plain(m *message) { m.plain = true }

func (m *message) String() string {
	text := fmt.Sprintf("%s (%s/%s, customer %q", m.name, m.queue, m.job, m.customer)
	if m.parent != nil {
		text += ", sent by " + m.parent.name
	}
	return text + ")"
}

func (m *message) payload() string { return step('n', 0, m.name, "") + m.steps }

func (m *message) allHeaders() []string {
	if m.customer == "" {
		return m.headers
	}
	return append([]string{"Customer", m.customer}, m.headers...)
}

// sendStep returns the step by which the parent sends m. The letter is s, or c or m for a cohort.
func (m *message) sendStep(letter rune) string {
	head := m.queue + " " + m.job
	for pair := range slices.Chunk(m.allHeaders(), 2) {
		head += "\n" + pair[0] + ": " + pair[1]
	}
	if m.delay > 0 {
		head += "\nDelay: " + m.delay.String()
	}
	return step(letter, 0, head, m.payload())
}

// query names the message in a request.
func (m *message) query() string {
	return url.Values{"queue": {m.queue}, "job": {m.job}, "ticket": {m.ticket}}.Encode()
}

func (m *message) root() *message {
	if m.parent == nil {
		return m
	}
	return m.parent.root()
}

func (m *message) depth() int {
	if m.parent == nil {
		return 0
	}
	return m.parent.depth() + 1
}

// family returns m and all that follows from it.
func (m *message) family() []*message {
	all := []*message{m}
	for _, child := range m.children {
		all = append(all, child.family()...)
	}
	return all
}

// ticketed returns the messages that the operator has sent one by one.
func (w *world) ticketed() []*message {
	return where(w.messages, func(m *message) bool { return m.ticket != "" })
}

// recent returns one of the last messages with a ticket, which may still be unfinished, or nil.
func (w *world) recent() *message {
	all := w.ticketed()
	return pick(w, all[max(0, len(all)-4):]...)
}

// born returns the earliest time at which a message can have been sent. It is zero if it has not been.
func (w *world) born(m *message) time.Time {
	if m.parent == nil {
		return m.sending.from
	}
	if ends := w.eventsOf(m.parent, "succeeded"); len(ends) > 0 {
		return ends[0].at
	}
	return time.Time{}
}

// excuse returns why a message need not have run to its end, or "".
func (w *world) excuse(m *message) string {
	switch born := w.born(m); {
	case m.excuse != "":
		return m.excuse
	case m.parent != nil && w.excuse(m.parent) != "" && (len(w.restores) > 0 || len(w.eventsOf(m, "began")) == 0):
		return "its parent: " + w.excuse(m.parent)
	case born.IsZero():
		return "it was not sent"
	case m.parent == nil && w.lost(m.sending):
		return "a restore has lost it"
	case m.parent != nil && m.parent.deaths > 0 && len(w.restores) > 0:
		return "a restore may have taken back the replay of its parent"
	case w.mayBeErased(m):
		return "its customer is erased"
	}
	return ""
}

// lost reports whether a restore may have taken back what happened in a period.
func (w *world) lost(s span) bool {
	return slices.ContainsFunc(w.restores, func(r span) bool { return s.until.After(r.from) && s.from.Before(r.until) })
}

// event is a line that the actor has logged.
type event struct {
	what    string // began, unsignalled, buried, or the run's end: succeeded, failed, delayed, dead or refused
	name    string
	id      string
	version string
	replays string
	due     string // the time of a schedule
	secret  int    // its length
	at      time.Time
	host    *process
}

func parseEvent(line string) (e event, ok bool) {
	rest, ok := strings.CutPrefix(line, "INFO msg=actor|")
	if !ok {
		return e, false
	}
	rest, _, _ = strings.Cut(rest, " ")
	f := strings.Split(rest, "|")
	return event{what: f[0], name: f[1], id: f[2], version: f[3], replays: f[4], due: f[5], secret: len(f[6])}, true
}

func (w *world) record(e event) {
	w.note("    %s: %s %s, id %s, version %s, replays %q", e.host.name, e.name, e.what, e.id, e.version, e.replays)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, e)
}

// eventsOf returns the events of a message that are of some kinds.
func (w *world) eventsOf(m *message, kinds ...string) (found []event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.events {
		if e.name == m.name && slices.Contains(kinds, e.what) {
			found = append(found, e)
		}
	}
	return found
}
