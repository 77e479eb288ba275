package author

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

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
	e.calls = map[string][]standin.Call{}
	fields := map[string]any{"outcome": &e.Outcome, "result": &e.Result, "error": &e.Error, "headers": &e.Headers, "subject": &e.Subject,
		"keep": &e.Keep, "id": &e.ID, "queue": &e.Queue, "job": &e.Job}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		name := strings.ToLower(key)
		into, plain := fields[name]
		known, isCapability := sampled()[name]
		var err error
		switch {
		case plain:
			err = decodeStrictly(keys[key], into)
		case name == "members":
			e.members, err = readMembers(keys[key])
		case !isCapability: // a misspelt key must be an error, or the sample would silently expect nothing
			return fmt.Errorf("unknown field %q; a sample has outcome, result, error, headers, %s, subject, id, queue, job, members, and keep", key, capabilityKeys())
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

func readCalls(list json.RawMessage, known []error) (calls []standin.Call, err error) {
	err = decodeStrictly(list, &calls)
	for i := 0; err == nil && i < len(calls); i++ {
		err = calls[i].Check(known)
	}
	return calls, err
}

func readMembers(list json.RawMessage) ([]cohort.Member, error) {
	var listed []standin.Member
	if err := decodeStrictly(list, &listed); err != nil || listed == nil {
		return nil, err
	}
	return standin.Members(listed)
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
		r.log.Info("the server refused a request", "status", c.Answer.Status, "body", drivers.Abridge(string(c.Answer.Body), standin.ShownBody))
	}
}
