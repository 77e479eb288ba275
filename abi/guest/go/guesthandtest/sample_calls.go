//go:build !wasip1

package guesthandtest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// call is a call that a sample must make, with its answer, or a message that it must send.
type call struct {
	Name, Method, Target, URL string
	Sent, Body                content
	Binary                    []byte `json:"body_base64"`
	Status                    int
	Headers                   map[string]string
	Error                     string

	Queue, Job, Delay string
	Key               *string
}

// sampleErrors are the errors that a sample can give a call.
var sampleErrors = map[string]guesthand.HostError{"": 0, "not found": guesthand.ErrAbsent, "exists already": guesthand.ErrAbsent,
	"not granted": guesthand.ErrNotGranted, "too large": guesthand.ErrTooLarge, "not available": guesthand.ErrUnavailable,
	"malformed": guesthand.ErrMalformed, "timed out": guesthand.ErrTimedOut, "over the quota": guesthand.ErrTooLarge,
	"message too large for the broker": guesthand.ErrTooLarge, "invalid message": guesthand.ErrMalformed,
	"not supported by this broker": guesthand.ErrNotGranted}

func (c call) called() string { return cmp.Or(c.Name, c.Method) }
func (c call) aim() string    { return cmp.Or(c.Target, c.URL) }
func (c call) answer() []byte { return append([]byte(c.Body.text), c.Binary...) }

func (c call) check() error {
	if _, known := sampleErrors[c.Error]; !known {
		return fmt.Errorf("the error %q is not one of %q", c.Error, slices.Sorted(maps.Keys(sampleErrors))[1:])
	}
	if c.Name == "cohort_members" {
		return fmt.Errorf(`natively, %s is answered from "members"`, c.Name)
	}
	_, err := time.ParseDuration(cmp.Or(c.Delay, "0s"))
	return err
}

// take uses up the matching call with the longest target. n is 0 or the error that the call gets.
func (s *sample) take(list *[]call, name, target string, body []byte) (c call, n int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	best := -1
	for i, x := range *list {
		if strings.EqualFold(cmp.Or(x.called(), name), name) && strings.Contains(target, x.aim()) && x.Sent.matches(body) &&
			(best < 0 || len(x.aim()) > len((*list)[best].aim())) {
			best = i
		}
	}
	if best < 0 {
		s.unexpected = cmp.Or(s.unexpected, fmt.Sprintf("%s %s %.500s", name, target, body))
		return c, int32(guesthand.ErrUnavailable)
	}
	c = (*list)[best]
	*list = slices.Delete(*list, best, best+1)
	return c, int32(sampleErrors[c.Error])
}

// listed answers a call for stored values or a signal, if the sample lists such calls. s may be nil.
func (s *sample) listed(name, target string, body []byte) (answer []byte, n int32, ok bool) {
	if s == nil {
		return nil, 0, false
	}
	list := &s.KV
	if name == "signal_await" {
		list = &s.Signal
	}
	s.mu.Lock()
	ok = *list != nil
	s.mu.Unlock()
	if !ok {
		return nil, 0, false
	}
	c, n := s.take(list, name, target, body)
	return c.answer(), n, true
}

func (s *sample) serveHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // it is in memory, like the response
	c, n := s.take(&s.HTTP, r.Method, r.URL.String(), body)
	if n < 0 {
		panic(noResponse{guesthand.HostError(n)})
	}
	if c.Body.isJSON {
		w.Header().Set("Content-Type", "application/json")
	}
	for name, value := range c.Headers {
		w.Header().Set(name, value)
	}
	w.WriteHeader(cmp.Or(c.Status, http.StatusOK))
	_, _ = w.Write(c.answer())
}

func (s *sample) callsMismatch() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unexpected != "" {
		return "no request " + s.unexpected
	}
	if left := slices.Concat(s.HTTP, s.KV, s.Signal); len(left) > 0 {
		return strings.TrimSpace("a request " + strings.TrimSpace(left[0].called()+" "+left[0].aim()))
	}
	return ""
}

func (c call) describes(m guesthand.Outgoing) bool {
	header := http.Header{"Guesthand-Priority": {string(m.Priority)}, memberHeader: {m.Cohort}}
	for name, value := range m.Header {
		header.Set(name, value)
	}
	for name, want := range c.Headers {
		if !slices.Contains(header.Values(name), want) {
			return false
		}
	}
	delay, _ := time.ParseDuration(c.Delay) // check has accepted it
	job := cmp.Or(c.Job, strings.TrimPrefix(c.called(), "message_send"), m.Job)
	return cmp.Or(c.Queue, m.Queue) == m.Queue && job == m.Job && strings.Contains(m.Queue+"/"+m.Job, c.aim()) &&
		c.Sent.matches(m.Payload) && (c.Key == nil || *c.Key == m.Key) && (c.Delay == "" || delay == m.Delay)
}

// refusal uses up the error that the sample lists for a message, or returns 0. s may be nil.
func (s *sample) refusal(m guesthand.Outgoing) (n int32) {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.Send, func(c call) bool { return c.Error != "" && c.describes(m) }); i >= 0 {
		n = int32(sampleErrors[s.Send[i].Error])
		s.Send = slices.Delete(s.Send, i, i+1)
	}
	return n
}

// sendsMismatch pairs the messages that a host would send with the listed ones, in any order.
func (s *sample) sendsMismatch(r Result) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	sent := r.SentNow
	if r.Outcome == "success" {
		sent = slices.Concat(sent, r.Sends)
	}
	taken := make([]*guesthand.Outgoing, len(s.Send))
	var place func(m *guesthand.Outgoing, tried []bool) bool
	place = func(m *guesthand.Outgoing, tried []bool) bool {
		for i, c := range s.Send {
			if tried[i] || c.Error != "" || !c.describes(*m) {
				continue
			}
			if tried[i] = true; taken[i] == nil || place(taken[i], tried) {
				taken[i] = m
				return true
			}
		}
		return false
	}
	for _, m := range sent {
		if s.Send != nil && !place(&m, make([]bool, len(s.Send))) {
			return fmt.Sprintf("no message %s/%s %.500s", m.Queue, m.Job, m.Payload)
		}
	}
	if i := slices.Index(taken, nil); i >= 0 {
		c := s.Send[i]
		return strings.TrimSpace("a message " + cmp.Or(c.aim(), cmp.Or(c.Queue, "*")+"/"+cmp.Or(c.Job, "*")) + " " + c.Sent.text)
	}
	return ""
}

// content is a result or a body. A JSON string stands for that very text, and any other value for an equal JSON document.
type content struct {
	text        string
	set, isJSON bool
}

func (c *content) UnmarshalJSON(b []byte) error {
	if *c = (content{string(b), true, b[0] != '"'}); c.isJSON {
		return nil
	}
	return json.Unmarshal(b, &c.text)
}

func (c content) matches(b []byte) bool {
	if !c.isJSON {
		return !c.set || c.text == string(b)
	}
	return json.Valid(b) && sameJSON(parseJSON([]byte(c.text)), parseJSON(b))
}

func parseJSON(valid []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(valid))
	d.UseNumber()
	_ = d.Decode(&v)
	return v
}

// sameJSON compares numbers by their exact value, so 14.0 equals 14.
func sameJSON(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, sameJSON)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameJSON)
	case json.Number:
		b, _ := b.(json.Number)
		x, okX := new(big.Rat).SetString(string(a))
		y, okY := new(big.Rat).SetString(string(b))
		return a == b || okX && okY && x.Cmp(y) == 0
	}
	return a == b
}
