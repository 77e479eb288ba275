package config

import (
	"slices"
	"time"
)

// Record is a handler's record key: which of its runs are kept, to repeat them later.
type Record struct {
	Share    float64       // of all runs, 0 to 1
	Failures bool          // keep every run that fails
	Keep     time.Duration // how long to keep runs
	Max      int64         // bytes of files for this handler
	Redact   []string      // headers and fields whose values are not stored
}

// DefaultRecord returns the defaults of a record table. They record nothing.
func DefaultRecord() *Record { return &Record{Keep: 7 * day, Max: 256 << 20} }

// recording reads record = "failures" or record = { ... }.
func recording(p **Record) Setter {
	return func(n Node) {
		n.accepts(wordsShape("failures"), variableShape)
		r := DefaultRecord()
		if _, word := n.Value.(string); word {
			var which string
			OneOf(&which, "failures")(n)
			r.Failures = which == "failures"
			*p = r
			return
		}
		n.Table(Fields{
			"share":    Number(&r.Share, 0, 1, "from 0 to 1, such as 0.01"),
			"failures": Boolean(&r.Failures),
			"keep":     DurationFrom(&r.Keep, time.Minute),
			"max":      Size(&r.Max, 1<<20, 1<<50),
			"redact":   redactedNames(&r.Redact),
		})
		if _, table := n.Value.(map[string]any); table && r.Share == 0 && !r.Failures {
			n.Fail("records nothing; write share = 0.01 or failures = true, or remove it")
		}
		*p = r
	}
}

func redactedNames(p *[]string) Setter {
	return List(p, "card", Must(func(s string) bool { return s != "" }, "is not the name of a header or field"))
}

// Redacted returns the headers and fields whose values neither the ledger nor a record may have.
func (h *Handler) Redacted() []string {
	if h.Record == nil {
		return h.Redact
	}
	return slices.Concat(h.Redact, h.Record.Redact)
}

// allRedacted joins the lists of several places, because none of them may undo what another one redacts.
func allRedacted(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}
