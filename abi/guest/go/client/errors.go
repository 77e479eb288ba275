package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// Code is the kind of an Error. Test for one with errors.Is.
type Code string

// The kinds of errors.
const (
	ErrInvalid      Code = "invalid"      // an argument is wrong
	ErrUnauthorized Code = "unauthorized" // the token is missing or wrong
	ErrForbidden    Code = "forbidden"    // the token lacks the role, queue or job
	ErrNotFound     Code = "not_found"    // the queue, message or cohort does not exist
	ErrConflict     Code = "conflict"     // the message has ended, the cohort is sealed, or the host keeps no ledger
	ErrTooLarge     Code = "too_large"    // a payload, request or cohort is over its limit
	ErrUnsupported  Code = "unsupported"  // the broker cannot do this
	ErrRefused      Code = "refused"      // a module does not start, or it or a schedule is beyond its plan
	ErrUnavailable  Code = "unavailable"  // no confirmation came; the request may have been carried out
	ErrBadAnswer    Code = "bad_answer"   // the answer is not that of a host
	ErrTimeout      Code = "timeout"      // the context has ended; the request may have been carried out
	ErrFailed       Code = "failed"       // the awaited message has ended without a result
	ErrDatabase     Code = "database"     // a statement of SendTx has failed
)

func (c Code) Error() string { return string(c) }

// Error is a failed call.
type Error struct {
	Code   Code
	Status int // of the HTTP answer; 0 if there was none
	Err    error
}

func (e *Error) Error() string { return "guesthand: " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the error's Code.
func (e *Error) Is(target error) bool { return target == e.Code }

func fail(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Err: fmt.Errorf(format, args...)}
}

var statusCodes = map[int]Code{400: ErrInvalid, 401: ErrUnauthorized, 403: ErrForbidden, 404: ErrNotFound,
	409: ErrConflict, 413: ErrTooLarge, 422: ErrUnsupported}

type wireError struct {
	Code Code   `json:"code"`
	Text string `json:"text"`
}

// ofMessage returns the error for one message of a batch.
func (w *wireError) ofMessage() error {
	switch w.Code {
	case ErrInvalid, ErrNotFound, ErrTooLarge, ErrUnsupported:
		return fail(w.Code, "%s", w.Text)
	}
	return fail(ErrUnavailable, "%s", w.Text)
}

func refusal(host string, status int, text []byte) error {
	code := or(statusCodes[status], ErrBadAnswer)
	if status >= 500 || status == http.StatusTooManyRequests {
		code = ErrUnavailable
	}
	var body struct{ Error wireError }
	if json.Unmarshal(text, &body) != nil || body.Error.Text == "" {
		return foreignAnswer(code, host, status, text)
	}
	if body.Error.Code == ErrRefused {
		code = ErrRefused
	}
	err := fail(code, "%s", body.Error.Text)
	err.Status = status
	return err
}

// lacksRoom reports whether the store has refused a change for lack of room. All hosts share the store, so no repeat would help.
func lacksRoom(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Status == http.StatusInsufficientStorage
}

func foreignAnswer(code Code, host string, status int, text []byte) error {
	err := fail(code, "%s did not answer like a guesthand host: status %d, %.100q", host, status, text)
	err.Status = status
	return err
}
