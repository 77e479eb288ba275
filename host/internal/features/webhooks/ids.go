package webhooks

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// This file notices an `id` that does not name the event: no event has it, or different events share it.

const (
	// maxCompared is the largest body whose fields are compared one by one.
	maxCompared = 1 << 20
	// doubtFor is how long after its last occurrence `status` shows a doubt about an id.
	doubtFor = 7 * 24 * time.Hour
)

var (
	// Providers name the type of an event in a header with one of typeHeaders at its end, or in one of the top-level typeFields.
	typeHeaders = []string{"-Event", "-Event-Type", "-Event-Name", "-Event-Key", "-Topic", "Ce-Type"}
	typeFields  = []string{"type", "event", "event_type", "eventtype", "event_name", "eventname", "topic", "action"}
	// A top-level field with one of deliveryWords in its name describes the request, and may change in a true repeat.
	deliveryWords = []string{"attempt", "retry", "retries", "redeliver", "delivery_id", "deliveryid", "notification_id", "webhook", "sent_at",
		"sentat", "timestamp"}
)

// fingerprint has checksums of an event's type and of its body. It is zero in the records of older hosts.
type fingerprint struct {
	Type uint32 `json:"type,omitempty"`
	Body uint32 `json:"body,omitempty"`
}

// fingerprintOf adds the checksums up, so that the order of headers and fields does not matter.
func fingerprintOf(header drivers.Header, body []byte) (f fingerprint) {
	sum := func(name string, value []byte) uint32 {
		return crc32.Update(crc32.ChecksumIEEE([]byte(name)), crc32.IEEETable, value)
	}
	for name, values := range header {
		if slices.ContainsFunc(typeHeaders, func(end string) bool { return strings.HasSuffix(name, end) }) {
			f.Type += sum(name, []byte(strings.Join(values, ",")))
		}
	}
	var fields map[string]json.RawMessage
	if len(body) > maxCompared || json.Unmarshal(body, &fields) != nil {
		f.Body = sum("", body)
	}
	for name, value := range fields {
		name = strings.ToLower(name)
		if slices.Contains(typeFields, name) && value[0] == '"' {
			f.Type += sum(name, value)
		}
		if !slices.ContainsFunc(deliveryWords, func(word string) bool { return strings.Contains(name, word) }) {
			f.Body += sum(name, value)
		}
	}
	f.Body = max(f.Body, 1)
	return f
}

// doubt is a sign that the id of a webhook is wrong.
type doubt struct {
	severity problems.Severity
	text     string // with a verb for the place of the id
}

const chooseID = `; set id to a place that names the event and not its object, or to "none", and let the provider send them again`

var (
	noID = &doubt{problems.Ticket, `has got events without an id in %s, so their repeats run again; set id to the right place, or to "none"`}
	// Only the provider can cause lostEvent. A stranger who repeats a request can change its headers, and so cause otherType.
	lostEvent = &doubt{problems.Page,
		"has dropped events as repeats, although their type and body differ from the first with the same %s" + chooseID}
	otherType = &doubt{problems.Ticket, "has dropped events as repeats, although their type differs from the first with the same %s" + chooseID}
	otherBody = &doubt{problems.Ticket, "has dropped events as repeats, although their body differs from the first with the same %s" + chooseID}
	// The id of a known provider is right, and such a provider may send a repeat with newer values.
	newerBody = &doubt{problems.Note, "has dropped repeats whose body differs from the first with the same %s"}
)

type doubtKey struct {
	hook, place string
	doubt       *doubt
}

// doubted counts the requests with one doubt.
type doubted struct {
	tally
	example string // the id of the last message
}

// doubtAbout compares a repeat with the first request of its event. It returns nil if they are alike.
func (h *hook) doubtAbout(first, again fingerprint) *doubt {
	switch {
	case first == again || first.Body == 0:
		return nil
	case first.Type != again.Type && first.Body != again.Body && h.signsID():
		return lostEvent
	case first.Type != again.Type:
		return otherType
	case slices.Equal(h.IDs, schemes[h.Verify].ids):
		return newerBody
	}
	return otherBody
}

// checkID counts the doubt that a delivered request raises. It returns the fingerprint of the event's first request, or zero if that is
// not known. stored is the one that the store has.
func (w *Webhooks) checkID(h *hook, header drivers.Header, m drivers.Message, answer Received, stored fingerprint) fingerprint {
	if keyOfID(m) == "" {
		if h.Verify != slack { // its commands have no id
			w.suspect(h, noID, answer.ID)
		}
		return fingerprint{}
	}
	own, event := fingerprintOf(header, m.Payload), markOf(h, m.Key)
	if !answer.Duplicate {
		w.firsts.set(event, own)
		return own
	}
	first := stored
	if first.Body == 0 { // the broker drops a repeat also before the store has the record, or without it
		first, _ = w.firsts.get(event)
	}
	w.suspect(h, h.doubtAbout(first, own), answer.ID)
	return first
}

// suspect counts a doubt, which may be nil.
func (w *Webhooks) suspect(h *hook, d *doubt, message string) {
	if d == nil || len(h.IDs) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	key := doubtKey{h.Name, string(h.IDs[0]), d}
	was := w.doubts[key]
	if time.Since(was.last) > doubtFor {
		was = doubted{}
	}
	was.add(time.Now())
	was.example = message
	w.doubts[key] = was
}

// listDoubts also forgets the doubts about an id that has changed. The caller holds w.mu.
func (w *Webhooks) listDoubts() (all []problems.Problem) {
	for key, d := range w.doubts {
		h := hooksOf(w.site.Config())[key.hook]
		if h == nil || len(h.IDs) == 0 || string(h.IDs[0]) != key.place || time.Since(d.last) > doubtFor {
			delete(w.doubts, key)
			continue
		}
		p := d.problem(h, problems.EventID, fmt.Sprintf(key.doubt.text, key.place))
		p.Severity, p.Example = key.doubt.severity, d.example
		all = append(all, p)
	}
	return all
}
