package capability

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
)

// The errors that every capability has. Wrap one as "%w: the cause, and the key that changes it". If the run then fails,
// its error text gets that cause. Records and journals store these texts.
var (
	ErrNotGranted  = errors.New("not granted")
	ErrTooLarge    = errors.New("too large")
	ErrUnavailable = errors.New("not available")
	ErrMalformed   = errors.New("malformed")
	ErrTimedOut    = errors.New("timed out")

	// ErrNotInTime ends a call that Waits.
	ErrNotInTime = errors.New("the signal did not come in time")
	// ErrSkipped answers an Optional call that is not made.
	ErrSkipped = errors.New("skipped")
	// ErrLeft ends a call whose answer the guest does not want any more.
	ErrLeft = errors.New("cancelled: the run ended before the response arrived")
)

// Error is an error that guests can tell from others. Records and journals store its text.
type Error struct {
	Err  error
	Code int32 // what the guest gets
	// Why explains the Code, if the error's own text does not.
	Why string
	// Expected is true for an answer that is not a failure, such as "not found".
	Expected bool
}

// plain are the errors that have the same text in the SDKs.
var plain = []Error{
	{Err: ErrNotGranted, Code: abi.ErrNotGranted},
	{Err: ErrTooLarge, Code: abi.ErrTooLarge},
	{Err: ErrUnavailable, Code: abi.ErrUnavailable},
	{Err: ErrMalformed, Code: abi.ErrMalformed},
	{Err: ErrTimedOut, Code: abi.ErrTimedOut},
}

var common = []Error{
	{Err: ErrSkipped, Code: abi.ErrAbsent, Expected: true},
	{Err: ErrNotInTime, Code: abi.ErrTimedOut, Expected: true},
	{Err: context.DeadlineExceeded, Code: abi.ErrTimedOut},
}

func (k *Kind) find(is func(Error) bool) Error {
	for _, list := range [][]Error{k.Errors, plain, common} {
		if i := slices.IndexFunc(list, is); i >= 0 {
			return list[i]
		}
	}
	return Error{Code: abi.ErrUnavailable}
}

// Samples returns the errors that a test may give in place of an answer.
func (k *Kind) Samples() (all []error) {
	for _, e := range slices.Concat(k.Errors, plain) {
		if e.Why != e.Err.Error() { // a whole sentence is only a cause of one of the others
			all = append(all, e.Err)
		}
	}
	return all
}

// Known returns the description of an error that is not nil. For an unknown one, Err is nil.
func (k *Kind) Known(err error) Error {
	return k.find(func(e Error) bool { return errors.Is(err, e.Err) })
}

// Failure returns the error or the status with which a call has failed, or "".
func (k *Kind) Failure(c *Call, err error) string {
	switch {
	case err != nil && !k.Known(err).Expected:
		return err.Error()
	case err == nil && c.Answer.Status >= http.StatusBadRequest:
		return cmp.Or(c.Answer.Code, strconv.Itoa(c.Answer.Status))
	}
	return ""
}

// Explain returns what an SDK makes of an error's code, and the cause. why is "" if there is nothing to add.
func (k *Kind) Explain(err error) (answer, why string) {
	known := k.Known(err)
	i := slices.IndexFunc(plain, func(e Error) bool { return e.Code == known.Code })
	if i < 0 {
		return "", ""
	}
	answer = plain[i].Err.Error()
	if why, ok := strings.CutPrefix(err.Error(), answer+": "); ok { // other texts are a broker's, which only the log shows
		return answer, why
	}
	return answer, known.Why
}

// Describe returns an error as an Answer has it. err may be nil.
func (k *Kind) Describe(err error) (text, kind string) {
	if err == nil {
		return "", ""
	}
	if known := k.Known(err).Err; known != nil {
		kind = known.Error()
	}
	return err.Error(), kind
}

// Restore returns the error for a text and a kind that Describe has returned. Earlier releases stored no kind for an error
// whose text equals its Why, so Restore finds such an error by its text.
func (k *Kind) Restore(text, kind string) error {
	if text == "" {
		return nil
	}
	return restored{text, k.find(func(e Error) bool { return e.Err.Error() == kind || kind == "" && e.Why == text }).Err}
}

// restored is an error from a record or a journal.
type restored struct {
	text string
	kind error
}

func (e restored) Error() string { return e.text }
func (e restored) Unwrap() error { return e.kind }
