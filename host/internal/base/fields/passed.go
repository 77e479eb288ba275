package fields

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

const (
	// shortestPassed is the length from which the value of a field is also replaced where it has no name.
	shortestPassed = 6
	// maxPassed is for how many values of a run that is done.
	maxPassed = 200
)

// Passed are the values of the fields in one run. A handler may pass them on under another name, or in a path.
type Passed struct {
	values []Edit
	names  *Names // says when to give up; may be nil
}

// Wants reports whether Note would add a value.
func (p *Passed) Wants(value string) bool {
	return len(value) >= shortestPassed && len(p.values) < maxPassed && value != Redacted &&
		!slices.ContainsFunc(p.values, func(known Edit) bool { return known.Value == value })
}

// Note adds the value of an edit, unless it is short or known, or there are too many.
func (p *Passed) Note(e Edit) {
	if p.Wants(e.Value) {
		p.values = append(p.values, e)
	}
}

// Without replaces the values wherever they stand as whole words, also with escapes. It leaves the places for which stays is true.
func (p *Passed) Without(b []byte, stays func(Edit) bool) []byte { return Apply(b, p.edits(b, stays)) }

func (p *Passed) edits(b []byte, stays func(Edit) bool) []Edit {
	if len(p.values) == 0 {
		return nil
	}
	all := p.In(b)
	for _, v := range secrets.Views(b) {
		all = append(all, original(v, p.In(v.Text))...)
	}
	all = slices.DeleteFunc(Merged(all), stays)
	if len(all) > 0 && json.Valid(b) && !json.Valid(Apply(b, all)) { // one was a number, and the handler must still read the rest
		for i := range all {
			all[i].StandIn = "0"
		}
	}
	return all
}

// In returns an edit for each place at which a value stands as a whole word, in no order.
func (p *Passed) In(b []byte) (all []Edit) {
	for _, known := range p.values {
		if p.names.givesUp() {
			return nil
		}
		standIn := Redacted
		if known.StandIn == "0" {
			standIn = known.StandIn
		}
		for _, value := range slices.Compact([]string{known.Value, strings.ReplaceAll(known.Value, " ", "+")}) {
			for from, to := range words(b, value) {
				if to == len(b) || !inWord(b[to]) {
					all = append(all, Edit{From: from, To: to, StandIn: standIn})
				}
			}
		}
	}
	return all
}

// Redactor returns a function that replaces the values of the named fields in a text. It also replaces the values that
// those fields have in a message, wherever they stand. The function does not change its argument.
//
// Some texts take long to search. spent is asked often, and may be nil. From its first true answer on, the function replaces whole texts.
func Redactor(names []string, payload []byte, headers map[string][]string, spent func() bool) func([]byte) []byte {
	f := NewNames(names)
	if f == nil {
		return func(text []byte) []byte { return text }
	}
	gaveUp := false
	if spent != nil {
		f.spent = func() bool {
			gaveUp = gaveUp || spent()
			return gaveUp
		}
	}
	passed := &Passed{names: f}
	look := func(text []byte) {
		for _, e := range f.Edits(text) {
			passed.Note(e)
		}
	}
	for name, values := range headers {
		for _, value := range values {
			if f.Has(name) {
				passed.Note(Edit{Value: value})
			}
			look([]byte(value))
		}
	}
	look(payload)
	return func(text []byte) []byte {
		masked := passed.Without(Apply(text, f.Edits(text)), func(Edit) bool { return false })
		if gaveUp && len(text) > 0 {
			return []byte(Redacted)
		}
		return masked
	}
}
