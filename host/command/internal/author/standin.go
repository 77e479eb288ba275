package author

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/engine"
)

// sampleCall is a call that a sample message must make, and the answer that it gets.
type sampleCall struct {
	Name   string `json:"name"`
	Target string `json:"target"` // a part of it
	// Method and URL are other names for these two.
	Method string `json:"method"`
	URL    string `json:"url"`

	Sent    content           `json:"sent"` // the call's body
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    content           `json:"body"`
	Error   string            `json:"error"` // in place of an answer
	err     error
}

func (x sampleCall) name() string   { return cmp.Or(x.Name, x.Method) }
func (x sampleCall) target() string { return cmp.Or(x.Target, x.URL) }

func (x sampleCall) matches(c *engine.OutsideCall) bool {
	return cmp.Or(x.name(), c.Name) == c.Name && strings.Contains(c.Target, x.target()) && x.Sent.matches(c.Body)
}

func (x sampleCall) answer() engine.Answer {
	header := http.Header{}
	if x.Body.isJSON {
		header.Set("Content-Type", "application/json")
	}
	for name, value := range x.Headers {
		header.Set(name, value)
	}
	return engine.Answer{Status: cmp.Or(x.Status, http.StatusOK), Header: header, Body: []byte(x.Body.text)}
}

// findError sets err to the one of the known errors that the sample names.
func (x *sampleCall) findError(known []error) error {
	i := slices.IndexFunc(known, func(err error) bool { return err.Error() == x.Error })
	switch {
	case i >= 0:
		x.err = known[i]
	case x.Error != "":
		return fmt.Errorf("the error %q is not one of %q", x.Error, known)
	}
	return nil
}

// sampled returns the capabilities whose calls a sample can list, with their errors. Statements go to the real database.
func sampled() map[string][]error {
	all := engine.Capabilities()
	delete(all, sqlCapability)
	return all
}

func capabilityKeys() string { return strings.Join(slices.Sorted(maps.Keys(sampled())), ", ") }

// UnmarshalJSON reads an expectation. The name of each capability is a key for its calls.
func (e *expectation) UnmarshalJSON(b []byte) error {
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(b, &keys); err != nil {
		return err
	}
	e.calls = map[string][]sampleCall{}
	fields := map[string]any{"outcome": &e.Outcome, "result": &e.Result, "error": &e.Error, "headers": &e.Headers}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		var calls []sampleCall
		name := strings.ToLower(key)
		into, plain := fields[name]
		known, isCapability := sampled()[name]
		switch {
		case plain:
		case isCapability:
			into = &calls
		default: // otherwise a misspelt key would expect nothing
			return fmt.Errorf("unknown field %q; a sample has outcome, result, error, headers, %s", key, capabilityKeys())
		}
		d := json.NewDecoder(bytes.NewReader(keys[key]))
		d.DisallowUnknownFields()
		if err := d.Decode(into); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		for i := range calls {
			if err := calls[i].findError(known); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
		if calls != nil {
			e.calls[name] = calls
		}
	}
	return nil
}

// standIn answers the calls that a sample lists, in place of the outside.
type standIn struct {
	mu         sync.Mutex
	left       map[string][]sampleCall // by capability
	unexpected string                  // the first call that matched none
}

func newStandIn(calls map[string][]sampleCall) *standIn { return &standIn{left: maps.Clone(calls)} }

// Has implements engine.StandIn.
func (s *standIn) Has(capability string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, listed := s.left[capability]
	return listed
}

// Answer implements engine.StandIn. It uses up the matching call with the longest target, or the first of several.
func (s *standIn) Answer(capability string, c *engine.OutsideCall) (engine.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left, best := s.left[capability], -1
	for i, x := range left {
		if x.matches(c) && (best < 0 || len(x.target()) > len(left[best].target())) {
			best = i
		}
	}
	if best < 0 {
		s.unexpected = cmp.Or(s.unexpected, c.Name+" "+c.Target+" "+drivers.Abridge(string(c.Body), shownBody))
		return engine.Answer{}, fmt.Errorf("%w: %s has no response for this request", egress.ErrUnavailable, ExpectedFile)
	}
	s.left[capability] = slices.Concat(left[:best], left[best+1:])
	return left[best].answer(), left[best].err
}

// unlike returns what was expected instead of the calls of the run, or "".
func (s *standIn) unlike() string {
	if s.unexpected != "" {
		return "no request " + s.unexpected
	}
	for _, capability := range slices.Sorted(maps.Keys(s.left)) {
		if left := s.left[capability]; len(left) > 0 {
			return "a request " + strings.TrimSpace(left[0].name()+" "+left[0].target())
		}
	}
	return ""
}

// shownBody is how much of a body the author sees, in bytes.
const shownBody = 500

// refusals shows the author what a server has answered, because the body usually says what is wrong.
type refusals struct {
	log     *slog.Logger
	standIn engine.StandIn // may be nil
}

// Called implements engine.Observer.
func (r refusals) Called(capability string, c *engine.OutsideCall, _ time.Time, err error) {
	if capability == sqlCapability { // handlers catch these, and invoke shows them
		return
	}
	if err == nil && c.Answer.Status >= http.StatusBadRequest && (r.standIn == nil || !r.standIn.Has(capability)) {
		r.log.Info("the server refused a request", "status", c.Answer.Status, "body", drivers.Abridge(string(c.Answer.Body), shownBody))
	}
}
