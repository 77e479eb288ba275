package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// The bounds of one request and its answer.
const (
	MaxBody     = 32 << 20 // bytes
	MaxMessages = 1000
	MaxPage     = 1000 // items
)

// Request is a request that its route has admitted.
type Request struct {
	*http.Request
	Caller Caller
	// Host is the admin.Host of the server. Another program may have its own implementation, so a route asks it for an interface.
	Host any
	// Writer is only for limits and deadlines. The server writes the answer.
	Writer http.ResponseWriter
	// Upload makes room and time for a module to arrive, and returns the body, which must not be kept in memory. The caller must
	// call arrived, and may do so more than once.
	Upload func(maximum int64) (body io.Reader, arrived func(), err error)
	// Audit takes keys and values for the log line of a change whose path does not say what was changed.
	Audit []any
}

// Decode is ReadJSON with a BodyError.
func (r *Request) Decode(v any) error {
	if err := ReadJSON(r.Writer, r.Request, v); err != nil {
		return &BodyError{err}
	}
	return nil
}

// ReadJSON decodes a request's body. That is often a file, so it may have a byte order mark, or be UTF-16.
func ReadJSON(w http.ResponseWriter, r *http.Request, v any) error {
	return DecodeJSON(http.MaxBytesReader(w, r.Body, MaxBody), v)
}

// DecodeJSON is ReadJSON for a part of a body.
func DecodeJSON(from io.Reader, v any) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	text, err := saved.Text(data)
	if err != nil && !errors.Is(err, saved.ErrNotUTF8) { // such letters become U+FFFD; payloads are in Base64
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields() // a misspelt cause, for example, would select all dead letters
	return d.Decode(v)
}

// Limit returns the limit in a query, or its default.
func Limit(q url.Values) (int, error) {
	v := q.Get("limit")
	if v == "" {
		return 100, nil
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("limit: %q is not a positive number", v)
	}
	return min(n, MaxPage), nil
}

// BodyError means that a request's body is wrong, or did not arrive.
type BodyError struct{ Err error }

func (e *BodyError) Error() string { return e.Err.Error() }
func (e *BodyError) Unwrap() error { return e.Err }

// StatusError is an error with the HTTP status for it. Other errors get theirs from the error of package drivers that they wrap.
type StatusError struct {
	Status int
	Err    error
}

func (e *StatusError) Error() string { return e.Err.Error() }
func (e *StatusError) Unwrap() error { return e.Err }

// WithStatus returns a StatusError.
func WithStatus(status int, err error) error { return &StatusError{status, err} }

// Error describes an error that clients can recognize by its code.
type Error struct {
	Err    error
	Code   string
	Status int
}
