package admin

import (
	"errors"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// The formats that only the API uses. Everything else looks like the output of --json.

type sendRequest struct {
	Messages api.Messages `json:"messages"`
}

// sent is the result for one message, like drivers.Sent.
type sent struct {
	ID        string     `json:"id"`
	Ticket    string     `json:"ticket,omitempty"`
	Duplicate bool       `json:"duplicate,omitempty"`
	Error     *wireError `json:"error,omitempty"`
}

func sentOf(s drivers.Sent) sent {
	return sent{ID: s.ID, Ticket: s.Ticket, Duplicate: s.Duplicate, Error: toWire(s.Err)}
}

type sendResponse struct {
	Messages []sent `json:"messages"`
}

// wireError is an error. Code is set for the errors in knownErrors, so that clients can recognize them.
type wireError struct {
	Code string `json:"code,omitempty"`
	Text string `json:"text"`
}

// knownErrors are the errors that have a code.
var knownErrors = sync.OnceValue(func() []api.Error {
	all := []api.Error{
		{Err: drivers.ErrNotFound, Code: "not_found"},
		{Err: drivers.ErrUnsupported, Code: "unsupported"},
		{Err: drivers.ErrTooLarge, Code: "too_large"},
		{Err: drivers.ErrClosed, Code: "closed"},
		{Err: drivers.ErrInvalid, Code: "invalid"},
		{Err: drivers.ErrQuota, Code: "quota"},
	}
	for _, f := range features.All {
		all = append(all, f.Errors...)
	}
	return all
})

func toWire(err error) *wireError {
	if err == nil {
		return nil
	}
	w := &wireError{Text: err.Error()}
	for _, known := range knownErrors() {
		if errors.Is(err, known.Err) {
			w.Code = known.Code
		}
	}
	return w
}

// RemoteError is an error that the host returned.
type RemoteError struct {
	Status int // the HTTP status
	Text   string
	known  error
}

func (e *RemoteError) Error() string { return e.Text }
func (e *RemoteError) Unwrap() error { return e.known }

func (w *wireError) toError(status int) error {
	if w == nil {
		return nil
	}
	remote := &RemoteError{Status: status, Text: w.Text}
	for _, known := range knownErrors() {
		if known.Code == w.Code {
			remote.known = known.Err
		}
	}
	return remote
}

type errorResponse struct {
	Error *wireError `json:"error"`
}
