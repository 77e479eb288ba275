package ledger

import (
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/ledger/textsearch"
)

// searchedResult is how much of a result a search reads, in bytes.
const searchedResult = 4 << 10

// query is the text of a deep search.
type query struct{ *textsearch.Query }

func newQuery(text string) *query { return &query{textsearch.New(text)} }

// finds reports whether a row has the query. If only its message, its result or its log has it, finds sets r.Match.
func (q *query) finds(r *Row) bool {
	var scratch []byte
	in := func(where string, text []byte) bool {
		if scratch = append(scratch[:0], text...); len(text) == 0 || !q.MayOccurIn(scratch) {
			return false
		}
		around, found := q.Find(text)
		if found && where != "" {
			r.Match = where + ": " + around
		}
		return found
	}
	if slices.ContainsFunc(r.listedTexts(), func(text string) bool { return in("", []byte(text)) }) {
		return true
	}
	if m := r.Message; m != nil {
		if in("payload", m.Payload) {
			return true
		}
		for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
			if slices.ContainsFunc(m.Headers[name], func(v string) bool { return in(name, []byte(v)) }) {
				return true
			}
		}
	}
	return in("log", []byte(r.Log)) || in("result", r.Result[:min(len(r.Result), searchedResult)])
}
