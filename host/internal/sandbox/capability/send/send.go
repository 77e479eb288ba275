// Package send is the capability to send follow-up messages. They are a part of the run's result: the worker sends them
// after a success, unless the run has sent them at once (flush.go). They can open and join cohorts (cohort.go).
package send

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Kind describes the capability.
var Kind = &capability.Kind{
	Name: "send", Key: "send", Ops: []*capability.Op{op, openCohort, listMembers, flush}, Begin: begin,
	Words: capability.OfSDK("send|sendNow|send_now|openCohort|open_cohort"),
	Errors: []capability.Error{
		{Err: drivers.ErrTooLarge, Code: abi.ErrTooLarge, Why: "a sent payload is over the limit of its queue's broker"},
		{Err: drivers.ErrInvalid, Code: abi.ErrMalformed},
		{Err: drivers.ErrUnsupported, Code: abi.ErrMalformed},
	},
	Imports: []capability.Import{{Name: op.Name, Params: 4, Func: capability.Method((*session).send)}},
}

// op has the message's head as its target.
var op = &capability.Op{Name: "message_send", Effect: capability.Deferred}

// Grant is what a handler with the key send has.
type Grant struct {
	Queues   []string // each is QUEUE or QUEUE/JOB
	Messages int      // in one run
	Bytes    int      // of their heads and bodies
}

// lists reports whether the grant has a job of a queue.
func (g *Grant) lists(queue, job string) bool {
	return slices.ContainsFunc(g.Queues, func(place string) bool {
		q, j, named := strings.Cut(place, "/")
		return q == queue && (!named || j == job)
	})
}

// missing returns the entry that would allow a job of a queue, in the form that the grant uses for this queue.
func (g *Grant) missing(queue, job string) string {
	if slices.ContainsFunc(g.Queues, func(place string) bool { return strings.HasPrefix(place, queue+"/") }) {
		return queue + "/" + job
	}
	return queue
}

type session struct {
	kind            *capability.Kind
	run             capability.Run
	grant           *Grant // nil: not granted
	messages, bytes int
	uncounted       int    // the memory of the messages that the host has not reserved yet
	held            int    // and that of the others
	cohorts         int    // that the run has opened
	identity        string // of its message, once it has opened one
	batch           []int  // the places in Run.Deferred of the messages that wait for a flush
}

func begin(k *capability.Kind, r capability.Run, grant any) capability.Session {
	g, _ := grant.(*Grant)
	return &session{kind: k, run: r, grant: g}
}

// Admit implements capability.Session.
func (s *session) Admit(x *capability.Exchange) (err error) {
	switch {
	case x.Op == listMembers:
		x.Own, err = AskedMembers(x.Target, s.run.Header)
		return err
	case x.Op == flush:
		return s.admitFlush(x)
	case s.grant == nil:
		return fmt.Errorf("%w: the handler has no send", capability.ErrNotGranted)
	}
	return nil
}

// Do implements capability.Session.
func (s *session) Do(ctx context.Context, x *capability.Exchange) (none capability.Answer, err error) {
	switch x.Op {
	case listMembers:
		return s.members(ctx, x)
	case flush:
		return none, s.flush(ctx, x)
	}
	m, ok := parseHead(x.Target)
	size, g := len(x.Target)+len(x.Body), s.grant
	switch {
	case !ok || len(x.Target) > capability.MaxHead:
		return none, capability.ErrMalformed
	case !g.lists(m.Queue, m.Message.Job):
		return none, fmt.Errorf("%w: send does not list %.100q", capability.ErrNotGranted, g.missing(m.Queue, m.Message.Job))
	case s.messages >= g.Messages || size > g.Bytes-s.bytes:
		return none, fmt.Errorf("%w: over send_max = %d or send_bytes = %d", capability.ErrTooLarge, g.Messages, g.Bytes)
	}
	for _, priority := range m.Message.Headers[abi.HeaderPriority] {
		if err := drivers.CheckPriority(priority); err != nil {
			return none, fmt.Errorf("%w: %w", capability.ErrMalformed, err)
		}
	}
	m.Message.Payload = bytes.Clone(x.Body)
	id, err := s.enrol(x.Op, &m)
	if err != nil {
		return none, err
	}
	if s.inBackground() {
		w := s.run.(capability.Worker)
		s.messages++
		s.bytes += size
		return none, w.SendNow(w.Context(), m)
	}
	switch err = s.run.Defer(x, m); {
	case err == nil:
		s.messages++
		s.bytes += size
		if m.Timing == capability.AtFlush {
			s.batch = append(s.batch, len(s.run.Deferred())-1)
		}
		err = s.hold(x, size+len(m.Message.Headers)*headerCost+messageCost)
	case errors.Is(err, drivers.ErrUnsupported) && m.Message.Headers.Level() != drivers.Normal: // the run's error then names it
		err = fmt.Errorf("%w: %w", capability.ErrMalformed, err)
	case s.kind.Known(err).Err == nil: // there is no such queue, or a rule of the host forbids the message
		err = fmt.Errorf("%w: %w", capability.ErrNotGranted, err)
	}
	return capability.Answer{Body: id}, err
}

func (s *session) inBackground() bool {
	w, ok := s.run.(capability.Worker)
	return ok && w.Side() == capability.InBackground
}

// About how much memory a message and each of its headers take beside their text, and the step in which that is reserved.
const (
	messageCost = 1 << 10
	headerCost  = 128
	holdStep    = 64 << 10
)

// hold counts a message against the host's memory.
func (s *session) hold(x *capability.Exchange, size int) error {
	if s.uncounted += size; s.uncounted < holdStep {
		return nil
	}
	size, s.uncounted = s.uncounted, 0
	err := x.Keep(size)
	if err == nil {
		s.held += size
	}
	return err
}

// Renew implements capability.Renewer.
func (s *session) Renew() {
	s.run.Drop(s.held)
	*s = session{kind: s.kind, run: s.run, grant: s.grant}
}

// Answered implements capability.Session.
func (s *session) Answered(x *capability.Exchange) {
	wasMade := x.ID != 0 && x.Op == flush // a call that is refused or skipped gets no id
	if wasMade {
		s.endBatch(x.Err)
	}
}

func (s *session) send(params []uint64) int32 {
	head, body := s.run.Memory(params[0], params[1]), s.run.Memory(params[2], params[3])
	target := string(head[:min(len(head), capability.MaxHead+1)])
	return s.run.Do(s.kind, op, capability.Call{Name: op.Name, Target: target, Body: body}).Fill(nil)
}

// parseHead reads `QUEUE JOB` and the `Name: value` lines after it. Delay, Key and Guesthand-Send are not headers
// of the message: they say how to send it.
func parseHead(head string) (s capability.Send, ok bool) {
	if !utf8.ValidString(head) {
		return s, false
	}
	first, rest, _ := strings.Cut(head, "\n")
	queue, job, _ := strings.Cut(strings.TrimSuffix(first, "\r"), " ")
	s.Queue, s.Message.Job = queue, job
	if queue == "" || strings.ContainsFunc(job, unicode.IsControl) {
		return s, false
	}
	for line := range strings.Lines(rest) {
		line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
		if line == "" {
			continue
		}
		name, value, found := strings.Cut(line, ":")
		if !found || !set(&s, name, strings.Trim(value, " \t")) {
			return s, false
		}
	}
	_, err := s.Message.Outgoing("") // checks the message; the host gives it an id later
	return s, err == nil
}

// set applies one line of the head. It returns false if the line is not allowed.
func set(s *capability.Send, name, value string) bool {
	switch {
	case strings.EqualFold(name, "Delay"):
		d, ok := parseDelay(value)
		s.Delay = d
		return ok
	case strings.EqualFold(name, "Key"):
		s.Message.Key = value
		return value != ""
	case strings.EqualFold(name, timingLine):
		s.Timing = capability.AtFlush
		return value == "now"
	case strings.EqualFold(name, abi.HeaderPriority):
		name = abi.HeaderPriority
	case strings.EqualFold(name, abi.HeaderCohort):
		name = abi.HeaderCohort
	case ours(name) && !strings.EqualFold(name, abi.HeaderMaxAttempts) && !strings.EqualFold(name, abi.HeaderMaxDelays):
		return false // only the host may set these headers
	}
	if s.Message.Headers == nil {
		s.Message.Headers = drivers.Header{}
	}
	s.Message.Headers[name] = append(s.Message.Headers[name], value)
	return true
}

func ours(name string) bool {
	n := len(abi.HeaderPrefix)
	return len(name) >= n && strings.EqualFold(name[:n], abi.HeaderPrefix)
}

// parseDelay reads delays such as 30s, 1h30m or 2d.
func parseDelay(s string) (time.Duration, bool) {
	var d time.Duration
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.Atoi(days)
		if err != nil || n > int(abi.MaxDelay/(24*time.Hour)) {
			return 0, false
		}
		d = time.Duration(n) * 24 * time.Hour
	} else {
		var err error
		if d, err = time.ParseDuration(s); err != nil {
			return 0, false
		}
	}
	return d, d >= 0 && d <= abi.MaxDelay
}
