package author

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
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
	Target string `json:"target"` // a substring of the call's target
	// Method and URL are alternative keys for Name and Target.
	Method string `json:"method"`
	URL    string `json:"url"`

	Sent    content           `json:"sent"` // the body that the call must have
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    content           `json:"body"`
	Error   string            `json:"error"` // the error that the call gets in place of an answer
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

// check refuses fields that a test would ignore, and sets x.err to the known error whose text the sample gives.
func (x *sampleCall) check(known []error) error {
	i := slices.IndexFunc(known, func(err error) bool { return err.Error() == x.Error })
	switch {
	case x.Name != "" && x.Method != "":
		return errors.New("name and method mean the same; write one of them")
	case x.Target != "" && x.URL != "":
		return errors.New("target and url mean the same; write one of them")
	case i >= 0:
		x.err = known[i]
	case x.Error != "":
		return fmt.Errorf("the error %q is not one of %q", x.Error, known)
	}
	return nil
}

// sampled returns the capabilities whose calls a sample can list, each with its possible errors. sql is not among them,
// because SQL statements go to the real database.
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
		name := strings.ToLower(key)
		into, plain := fields[name]
		known, isCapability := sampled()[name]
		var err error
		switch {
		case plain:
			err = decodeStrictly(keys[key], into)
		case !isCapability: // a misspelt key must be an error, or the sample would silently expect nothing
			return fmt.Errorf("unknown field %q; a sample has outcome, result, error, headers, %s", key, capabilityKeys())
		case string(keys[key]) == "null":
			err = errors.New("null is not a list; write [] to expect no calls")
		case name == sendCapability:
			e.sends, e.calls[name], err = readSends(keys[key], known)
		default:
			e.calls[name], err = readCalls(keys[key], known)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func readCalls(list json.RawMessage, known []error) (calls []sampleCall, err error) {
	err = decodeStrictly(list, &calls)
	for i := 0; err == nil && i < len(calls); i++ {
		err = calls[i].check(known)
	}
	return calls, err
}

func decodeStrictly(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// repeatedKey returns a key that an object in the next value has twice, or "". Package json would keep only the last one, and the
// test would not check the first. depth is 0 for the object of all samples, whose names may differ only in case.
func repeatedKey(d *json.Decoder, depth int) (string, error) {
	opening, err := d.Token()
	if err != nil || (opening != json.Delim('{') && opening != json.Delim('[')) {
		return "", err
	}
	for seen := map[string]bool{}; d.More(); {
		if opening == json.Delim('{') {
			token, err := d.Token()
			key, _ := token.(string)
			if depth == 1 {
				key = strings.ToLower(key)
			}
			if err != nil || seen[key] {
				return key, err
			}
			seen[key] = true
		}
		if key, err := repeatedKey(d, depth+1); key != "" || err != nil {
			return key, err
		}
	}
	_, err = d.Token()
	return "", err
}

// standIn answers the calls that a sample lists, in place of the real servers.
type standIn struct {
	mu         sync.Mutex
	left       map[string][]sampleCall // the expected calls, by the name of their capability
	unexpected string                  // the first call that matched no expected call
}

func newStandIn(calls map[string][]sampleCall) *standIn { return &standIn{left: maps.Clone(calls)} }

// Has implements engine.StandIn.
func (s *standIn) Has(capability string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, listed := s.left[capability]
	return listed
}

// Answer implements engine.StandIn. Among the expected calls that match, it uses up the one with the longest target, or the
// first one if several are equally long.
func (s *standIn) Answer(capability string, c *engine.OutsideCall) (engine.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := s.left[capability]
	best := -1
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

// mismatch returns what the sample expected instead of the calls that the run has made, or "" if the calls were as expected.
func (s *standIn) mismatch() string {
	if s.unexpected != "" {
		return "no request " + s.unexpected
	}
	for _, capability := range slices.Sorted(maps.Keys(s.left)) {
		left := s.left[capability]
		if len(left) > 0 {
			return "a request " + cmp.Or(strings.TrimSpace(left[0].name()+" "+left[0].target()), "under "+capability)
		}
	}
	return ""
}

// shownBody is how many bytes of a response's body the log shows to the author.
const shownBody = 500

// errorResponseLogger logs the body of each response with an error status, because the body usually says what is wrong.
type errorResponseLogger struct {
	log     *slog.Logger
	standIn engine.StandIn // may be nil
}

// Called implements engine.Observer.
func (r errorResponseLogger) Called(capability string, c *engine.OutsideCall, _ time.Time, err error) {
	if capability == sqlCapability { // handlers catch SQL errors, and invoke shows them anyway
		return
	}
	if err == nil && c.Answer.Status >= http.StatusBadRequest && (r.standIn == nil || !r.standIn.Has(capability)) {
		r.log.Info("the server refused a request", "status", c.Answer.Status, "body", drivers.Abridge(string(c.Answer.Body), shownBody))
	}
}
