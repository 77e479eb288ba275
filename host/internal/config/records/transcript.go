package records

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
)

// Transcript is what one run asked and was answered, for people to read.
type Transcript struct {
	Attempt int `json:"attempt"`
	// Run is the id of the recorded run, and Worker the host that has it. Both are "" for a run from a journal.
	Run    string     `json:"run"`
	Worker string     `json:"worker"`
	Calls  []Exchange `json:"calls"`
	More   int        `json:"more"` // calls that were left out
}

// Exchange is an engine.OutsideCall without headers, and with its texts cut short.
type Exchange struct {
	Name     string `json:"name"`
	Target   string `json:"target"`
	Request  string `json:"request"`
	Answered bool   `json:"answered"`
	Status   int    `json:"status"`
	Code     string `json:"code,omitempty"` // such as a SQLSTATE
	Answer   string `json:"answer"`
	Error    string `json:"error"`
}

const (
	// MaxTranscripts is the most transcripts of one message.
	MaxTranscripts  = 20
	maxExchanges    = 100
	maxExchangeText = 2 << 10
)

// tokenFields are the fields in which the other sides of capabilities return passwords.
var tokenFields = func() (all []string) {
	for _, k := range builtin.All {
		all = append(all, k.Passwords...)
	}
	return all
}()

// Transcribe returns the transcript of a run, without the handler's secrets and what its records leave out.
func Transcribe(r engine.Record, h config.Handler) Transcript {
	calls := slices.DeleteFunc(slices.Clone(r.Calls), func(c engine.OutsideCall) bool { return Incidental(&c) })
	t := Transcript{Attempt: r.Tally.Attempt(), Calls: []Exchange{}, More: max(0, len(calls)-maxExchanges)}
	hidden := redact.New(slices.Concat(tokenFields, h.Redacted()), h.Secrets, h.Injected()).Knowing(r)
	shown := func(b []byte) string { return drivers.Abridge(text(hidden.Outgoing(b)), maxExchangeText) }
	for _, c := range calls[:len(calls)-t.More] {
		e := Exchange{Name: c.Name, Target: shown([]byte(c.Target)), Request: shown(c.Body)}
		if a := c.Answer; a != nil {
			e.Answered, e.Status, e.Code, e.Error = true, a.Status, a.Code, shown([]byte(a.Error))
			e.Answer = drivers.Abridge(text(readable(&c, hidden.Outgoing(a.Body))), maxExchangeText)
		}
		t.Calls = append(t.Calls, e)
	}
	return t
}

// Incidental reports whether a library has made a call for its own sake, and the call has worked. People need not see it.
func Incidental(c *engine.OutsideCall) bool {
	kind, op := builtin.Of(c.Name)
	return op.Incidental && c.Answer != nil && c.Answer.Error == "" && kind.Failure(c, nil) == ""
}

// readable returns the body of a call's answer as its capability shows it to people.
func readable(c *engine.OutsideCall, body []byte) []byte {
	if _, op := builtin.Of(c.Name); op.Shown != nil {
		return op.Shown(body)
	}
	return body
}

// ReadableAnswer is AnswerText for the answer of a call, as its capability shows it to people.
func ReadableAnswer(c *engine.OutsideCall) string {
	if _, op := builtin.Of(c.Name); op.Shown == nil || c.Answer == nil || len(c.Answer.Body) == 0 {
		return AnswerText(c.Answer)
	}
	return strings.ReplaceAll(text(readable(c, c.Answer.Body)), "\n", " ")
}

// Transcripts returns the latest recorded runs of a message, oldest first.
func Transcripts(dir, id string, h config.Handler) (all []Transcript, err error) {
	return TranscriptsIn(dir, "", id, h)
}

// TranscriptsIn is Transcripts for the messages of one queue, or of all queues for "".
func TranscriptsIn(dir, queue, id string, h config.Handler) (all []Transcript, err error) {
	for run, err := range readWith(dir, h.Job, []byte(`"ID":"`+secrets.InJSON(id, true)+`"`)) {
		if err != nil {
			return nil, err
		}
		if run.ID == id && (queue == "" || run.Queue == queue) {
			t := Transcribe(run.Record, h)
			t.Run = run.RunID
			all = append(all[max(0, len(all)-MaxTranscripts+1):], t)
		}
	}
	return all, nil
}
