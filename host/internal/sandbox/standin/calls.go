// Package standin has what `test`, `invoke` and `try` share: the calls that a sample lists with their answers, what only a
// host has, and the report of follow-up messages.
package standin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// ShownBody is how many bytes of a body a report shows.
const ShownBody = 500

// Call is a call that a sample message must make, and the answer that it gets.
type Call struct {
	Name   string `json:"name"`
	Target string `json:"target"` // a substring of the call's target
	// Method and URL are alternative keys for Name and Target.
	Method string `json:"method"`
	URL    string `json:"url"`

	Sent    Content           `json:"sent"` // the body that the call must have
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    Content           `json:"body"`
	Binary  []byte            `json:"body_base64"` // in place of Body
	Error   string            `json:"error"`       // the error that the call gets in place of an answer
	Err     error             `json:"-"`
}

// Called returns Name or Method, and Aim returns Target or URL.
func (x Call) Called() string { return cmp.Or(x.Name, x.Method) }
func (x Call) Aim() string    { return cmp.Or(x.Target, x.URL) }

func (x Call) matches(c *engine.OutsideCall) bool {
	return strings.EqualFold(cmp.Or(x.Called(), c.Name), c.Name) && strings.Contains(c.Target, x.Aim()) && x.Sent.Matches(c.Body)
}

// Answer returns what the call gets, unless it has an error.
func (x Call) Answer() engine.Answer {
	header := http.Header{}
	if x.Body.isJSON {
		header.Set("Content-Type", "application/json")
	}
	for name, value := range x.Headers {
		header.Set(name, value)
	}
	return engine.Answer{Status: cmp.Or(x.Status, http.StatusOK), Header: header, Body: append([]byte(x.Body.text), x.Binary...)}
}

// Check refuses fields that a test would ignore, and sets x.Err to the known error whose text the sample gives.
func (x *Call) Check(known []error) error {
	i := slices.IndexFunc(known, func(err error) bool { return err.Error() == x.Error })
	switch {
	case x.Name != "" && x.Method != "":
		return errors.New("name and method mean the same; write one of them")
	case x.Target != "" && x.URL != "":
		return errors.New("target and url mean the same; write one of them")
	case x.Body.Set && x.Binary != nil:
		return errors.New("body and body_base64 mean the same; write one of them")
	case i >= 0:
		x.Err = known[i]
	case x.Error != "":
		return fmt.Errorf("the error %q is not one of %q", x.Error, known)
	}
	return nil
}

// StandIn answers the calls that a sample lists, in place of the real servers.
type StandIn struct {
	source     string // where the calls are listed
	mu         sync.Mutex
	left       map[string][]Call // the expected calls, by the name of their capability
	unexpected string            // the first call that matched no expected call
}

// New returns a stand-in for the calls of some capabilities.
func New(source string, calls map[string][]Call) *StandIn {
	return &StandIn{source: source, left: maps.Clone(calls)}
}

// Has implements engine.StandIn.
func (s *StandIn) Has(capability string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, listed := s.left[capability]
	return listed
}

// expects reports whether calls of a capability are left.
func (s *StandIn) expects(capability string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.left[capability]) > 0
}

// Answer implements engine.StandIn. Among the expected calls that match, it uses up the one with the longest target, or the
// first one if several are equally long.
func (s *StandIn) Answer(capability string, c *engine.OutsideCall) (engine.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := s.left[capability]
	best := -1
	for i, x := range left {
		if x.matches(c) && (best < 0 || len(x.Aim()) > len(left[best].Aim())) {
			best = i
		}
	}
	if best < 0 {
		s.unexpected = cmp.Or(s.unexpected, c.Name+" "+c.Target+" "+drivers.Abridge(string(c.Body), ShownBody))
		return engine.Answer{}, fmt.Errorf("%w: %s has no response for this request", egress.ErrUnavailable, s.source)
	}
	s.left[capability] = slices.Concat(left[:best], left[best+1:])
	return left[best].Answer(), left[best].Err
}

// Mismatch returns what the sample expected instead of the calls that the run has made, or "" if the calls were as expected.
func (s *StandIn) Mismatch() string {
	if s.unexpected != "" {
		return "no request " + s.unexpected
	}
	for _, capability := range slices.Sorted(maps.Keys(s.left)) {
		left := s.left[capability]
		if len(left) > 0 {
			return "a request " + cmp.Or(strings.TrimSpace(left[0].Called()+" "+left[0].Aim()), "under "+capability)
		}
	}
	return ""
}
