package records

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
)

// Replayer repeats recorded runs with one module. Nothing goes out: the record answers every request.
type Replayer struct {
	Engine *engine.Engine
	Wasm   []byte
	Config engine.Config // only says what is granted
	// OtherSecrets is true if the secrets in Config may not be those of the recorded runs.
	OtherSecrets bool

	module *engine.Module // started as Config.Origin says
}

// Replay runs a recorded message again and returns what the run did. Runs of one host process follow each other
// fastest, because they begin with the same memory. Afterwards, run is redacted in the same way as the result.
func (p *Replayer) Replay(ctx context.Context, run *Run, log *slog.Logger) (*engine.Record, engine.Result, error) {
	if p.module == nil || !reflect.DeepEqual(*p.Config.Origin, run.Start) {
		if err := p.start(ctx, run.Start); err != nil {
			return nil, engine.Result{}, err
		}
	}
	if p.OtherSecrets {
		redact.PlainMarks(&run.Record)
	}
	did, hidden, from := new(engine.Record), redact.New(run.Redacted, p.Config.Secrets, p.Config.Hidden), run.Record
	hidden.Reveal(&from)
	run.Record = from
	p.redact(hidden, &run.Record) // an earlier release has redacted less than this one will in the replay
	p.learnTargets(ctx, &from, run.Calls, hidden)
	in := from.Input()
	in.Record, in.Logger = did, log
	call := engine.Call{Input: in}
	defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
	result := p.module.Run(&call)
	if ctx.Err() != nil {
		return nil, result, ctx.Err()
	}
	if did.Incomplete != "" {
		return nil, result, fmt.Errorf("run %s: %s: %s", run.RunID, did.Incomplete, result.End.Text)
	}
	p.redact(hidden, did)
	return did, result, nil
}

func (p *Replayer) redact(hidden redact.Redactor, r *engine.Record) {
	hidden.Redact(r)
	if p.OtherSecrets {
		redact.PlainMarks(r)
	}
}

func (p *Replayer) start(ctx context.Context, origin engine.Origin) error {
	p.Close()
	p.Config.Origin = &origin
	m, err := p.Engine.Load(ctx, p.Wasm, p.Config)
	if err != nil {
		return err
	}
	if err := m.Start(ctx); err != nil {
		m.Close()
		return fmt.Errorf("start: %w", err)
	}
	p.module = m
	return nil
}

// Close unloads the module.
func (p *Replayer) Close() {
	if p.module != nil {
		p.module.Close()
		p.module = nil
	}
}

// Change is something that a run does differently now. Recorded or Now is "" if that side does not have it.
type Change struct {
	What     string `json:"what"` // outcome, result, state, send, sleep, call or order
	Recorded string `json:"recorded"`
	Now      string `json:"now"`
}

// Compare returns how two runs of a message differ: in outcome, result, state, messages sent, long sleeps, and calls
// to the outside. The texts of errors are not compared, because they may name lines of the source.
func Compare(recorded, now *engine.Record) (changes []Change) {
	add := func(what, a, b string) {
		if a != b {
			changes = append(changes, Change{what, a, b})
		}
	}
	if outcomeText(recorded, false) != outcomeText(now, false) {
		add("outcome", outcomeText(recorded, true), outcomeText(now, true))
	}
	if !sameJSON(recorded.Output, now.Output) {
		add("result", text(recorded.Output), text(now.Output))
	}
	add("state", text(recorded.NewState), text(now.NewState))
	for i := range max(len(recorded.Sends), len(now.Sends)) {
		add("send", sendText(recorded.Sends, i), sendText(now.Sends, i))
	}
	add("sleep", sleepText(recorded.Sleeps), sleepText(now.Sleeps))
	before, after := unmatched(recorded.Calls, now.Calls), unmatched(now.Calls, recorded.Calls)
	for i := range max(len(before), len(after)) {
		changes = append(changes, Change{"call", callText(before, i), callText(after, i)})
	}
	if len(before)+len(after) == 0 {
		add("order", writes(recorded.Calls, now.Reads), writes(now.Calls, now.Reads))
	}
	return changes
}

// sameJSON reports whether both are JSON, and differ at most in white space and in the order of keys.
func sameJSON(a, b []byte) bool {
	var values [2]any
	for i, text := range [][]byte{a, b} {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		if !json.Valid(text) || !utf8.Valid(text) || d.Decode(&values[i]) != nil {
			return false
		}
	}
	return reflect.DeepEqual(values[0], values[1])
}

func sleepText(sleeps []time.Duration) string {
	texts := make([]string, len(sleeps))
	for i, d := range sleeps {
		texts[i] = d.String()
	}
	return strings.Join(texts, ", ")
}

func outcomeText(r *engine.Record, explained bool) string {
	s := r.End.Word()
	if d := r.End.Outcome.Delay; d > 0 {
		s += " in " + d.String()
	}
	if r.End.Cause != abi.Returned {
		s += " (" + string(r.End.Cause) + ")"
	}
	if explained && r.End.Text != "" {
		s += ": " + r.End.Text
	}
	return s
}

// text returns bytes as they are printed.
func text(b []byte) string {
	if utf8.Valid(b) {
		return string(b)
	}
	return fmt.Sprintf("base64 %s", must(json.Marshal(b)))
}

// must is for values that JSON can always hold.
func must(b []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return b
}

func sendText(sends []engine.Send, i int) string {
	if i >= len(sends) {
		return ""
	}
	s := sends[i]
	out := s.Queue + " " + s.Message.Job
	if s.Delay > 0 {
		out += " in " + s.Delay.String()
	}
	if s.Message.Key != "" {
		out += " key " + s.Message.Key
	}
	return out + headerText(s.Message.Headers) + " " + text(s.Message.Payload)
}

// headerText returns headers in the order of their names.
func headerText(h map[string][]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(h)) {
		fmt.Fprintf(&b, " %s=%s", name, strings.Join(h[name], ","))
	}
	return b.String()
}

// unmatched returns the calls that others does not have, each as often as it is missing.
func unmatched(calls, others []engine.OutsideCall) (left []engine.OutsideCall) {
	others = slices.Clone(others)
	for _, c := range calls {
		if _, op := builtin.Of(c.Name); op.Incidental {
			continue
		}
		i := slices.IndexFunc(others, func(o engine.OutsideCall) bool { return o.Same(&c) })
		if i < 0 {
			left = append(left, c)
			continue
		}
		others = slices.Delete(others, i, i+1)
	}
	return left
}

func callText(calls []engine.OutsideCall, i int) string {
	if i >= len(calls) {
		return ""
	}
	return CallText(&calls[i])
}

// CallText returns a call in one line.
func CallText(c *engine.OutsideCall) string {
	s := c.Name + " " + c.Target
	if c.TTL > 0 {
		s += " for " + c.TTL.String()
	}
	return strings.TrimSpace(s + headerText(c.Header) + " " + text(c.Body))
}

// writes returns the calls that may change something, in their order. The order of others does not matter.
func writes(calls []engine.OutsideCall, reads []string) string {
	var b bytes.Buffer
	for i := range calls {
		if _, op := builtin.Of(calls[i].Name); !op.Changes(&calls[i], reads) {
			continue
		}
		if b.Len() > 0 {
			b.WriteString(", ")
		}
		b.WriteString(CallText(&calls[i]))
	}
	return b.String()
}

// AnswerText returns what a call was answered, in one line.
func AnswerText(a *engine.Answer) string {
	switch {
	case a == nil:
		return "none"
	case a.Error != "":
		return a.Error
	case a.Status == 0:
		return strings.TrimSpace("ok " + text(a.Body))
	}
	return strings.TrimSpace(fmt.Sprintf("%d%s %s", a.Status, headerText(a.Header), text(a.Body)))
}

// Info describes the module after the first replay.
func (p *Replayer) Info() engine.ModuleInfo { return p.module.Info() }
