package author

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

// Follow-up messages are a part of a run's result, so no stand-in sees them. A test compares them after the run.

// sendCapability is the key under which a sample lists its follow-up messages.
const sendCapability = "send"

// sampleSend is a follow-up message that a sample must send. Fields that are not set match every message.
type sampleSend struct {
	standin.Call // its Name is the job, its Target a part of QUEUE/JOB, and its Headers are some of the message's

	Queue string  `json:"queue"`
	Job   string  `json:"job"`
	Key   *string `json:"key"`
	Delay string  `json:"delay"`
	delay time.Duration
}

// readSends reads the list under sendCapability. What only reads is a call, which the stand-in answers.
func readSends(list json.RawMessage, known []error) (sends []sampleSend, calls []standin.Call, err error) {
	var all []sampleSend
	if err := decodeStrictly(list, &all); err != nil {
		return nil, nil, err
	}
	sends = []sampleSend{}
	for _, s := range all {
		if err := s.Check(known); err != nil {
			return nil, nil, err
		}
		switch kind, op := builtin.Named(s.Called()); {
		case kind == send.Kind && op.Effect == capability.Reads:
			calls = append(calls, s.Call)
			continue
		case s.Status != 0 || s.Body.Set || s.Binary != nil:
			return nil, nil, errors.New("a follow-up message gets no status and no body; write its payload as sent")
		case s.Job != "" && s.Called() != "":
			return nil, nil, errors.New("job and name mean the same; write one of them")
		}
		if s.delay, err = time.ParseDuration(cmp.Or(s.Delay, "0s")); err != nil {
			return nil, nil, fmt.Errorf("the delay %q is not a duration such as 90s or 2h", s.Delay)
		}
		if s.Called() != "message_send" {
			s.Job = cmp.Or(s.Job, s.Called())
		}
		sends = append(sends, s)
	}
	return sends, calls, nil
}

func (s sampleSend) matches(m engine.Send) bool {
	for name, want := range s.Headers {
		if got, ok := m.Message.Headers.Get(name); !ok || got != want {
			return false
		}
	}
	return cmp.Or(s.Queue, m.Queue) == m.Queue && cmp.Or(s.Job, m.Message.Job) == m.Message.Job &&
		strings.Contains(m.Queue+"/"+m.Message.Job, s.Aim()) && s.Sent.Matches(m.Message.Payload) &&
		(s.Key == nil || *s.Key == m.Message.Key) && (s.Delay == "" || s.delay == m.Delay)
}

func (s sampleSend) String() string {
	words := []string{cmp.Or(s.Aim(), cmp.Or(s.Queue, "*")+"/"+cmp.Or(s.Job, "*")), s.Sent.String()}
	if s.Delay != "" {
		words = append(words, "in "+s.Delay)
	}
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}

// refusingOutbox gives messages the errors that a sample lists for them, each error once.
type refusingOutbox struct{ left []sampleSend }

func newRefusingOutbox(want []sampleSend) *refusingOutbox {
	return &refusingOutbox{slices.DeleteFunc(slices.Clone(want), func(s sampleSend) bool { return s.Err == nil })}
}

// Check implements engine.Outbox. It does not know a message's delay.
func (o *refusingOutbox) Check(queue string, m *drivers.Message) error {
	i := slices.IndexFunc(o.left, func(s sampleSend) bool { return s.matches(engine.Send{Queue: queue, Message: *m, Delay: s.delay}) })
	if i < 0 {
		return nil
	}
	err := o.left[i].Err
	o.left = slices.Delete(o.left, i, i+1)
	return err
}

// sendsMismatch returns what a sample expected instead of the messages that a host would send after a run, or "".
func sendsMismatch(want []sampleSend, refused *refusingOutbox, r engine.Result) string {
	if want == nil {
		return ""
	}
	want = slices.DeleteFunc(slices.Clone(want), func(s sampleSend) bool { return s.Err != nil })
	sent := slices.DeleteFunc(slices.Clone(r.Sends), func(m engine.Send) bool {
		return m.Timing != capability.Sent && (!m.Waits() || (r.End.Outcome.Kind != abi.Success && !r.KeepSends))
	})
	taken := pair(want, sent)
	for i, m := range sent {
		if !slices.Contains(taken, i) {
			return fmt.Sprintf("no message %s/%s %s", m.Queue, m.Message.Job, drivers.Abridge(string(m.Message.Payload), standin.ShownBody))
		}
	}
	if i := slices.Index(taken, -1); i >= 0 {
		return "a message " + want[i].String()
	}
	if len(refused.left) > 0 {
		return "a message " + refused.left[0].String()
	}
	return ""
}

// pair returns for each expected message the index of a sent one, or -1. An entry that fits several messages gives way to one
// that fits fewer, so the order of a sample's list does not matter.
func pair(want []sampleSend, sent []engine.Send) []int {
	taken := slices.Repeat([]int{-1}, len(want))
	var place func(message int, tried []bool) bool
	place = func(message int, tried []bool) bool {
		for _, free := range []bool{true, false} {
			for i, s := range want {
				if tried[i] || (taken[i] < 0) != free || !s.matches(sent[message]) {
					continue
				}
				if tried[i] = true; free || place(taken[i], tried) {
					taken[i] = message
					return true
				}
			}
		}
		return false
	}
	for message := range sent {
		place(message, make([]bool, len(want)))
	}
	return taken
}
