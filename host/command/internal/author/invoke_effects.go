package author

import (
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/engine"
)

// invokedSend is a message that a handler sent.
type invokedSend struct {
	Queue         string         `json:"queue"`
	Job           string         `json:"job"`
	DelayMS       int64          `json:"delay_ms"`
	Key           string         `json:"key"`
	Headers       drivers.Header `json:"headers"`
	Payload       string         `json:"payload"`
	PayloadBase64 string         `json:"payload_base64"` // set only if the payload is not UTF-8
	// AtOnce is true if the message leaves during the run, whatever its outcome is.
	AtOnce bool `json:"at_once"`
}

func invokedSends(sends []engine.Send) []invokedSend {
	out := make([]invokedSend, len(sends))
	for i, s := range sends {
		v := invokedSend{Queue: s.Queue, Job: s.Message.Job, DelayMS: s.Delay.Milliseconds(), Key: s.Message.Key, Headers: s.Message.Headers.Clone()}
		v.AtOnce = !s.Waits()
		if utf8.Valid(s.Message.Payload) {
			v.Payload = string(s.Message.Payload)
		} else {
			v.PayloadBase64 = base64.StdEncoding.EncodeToString(s.Message.Payload)
		}
		out[i] = v
	}
	return out
}

// The text for people shows this many sent messages, and this many bytes of each payload. --json has all.
const shownSends, shownPayload = 50, 500

func printSends(w io.Writer, v Invocation) {
	shortened := len(v.Sends) > shownSends
	for _, s := range v.Sends[:min(len(v.Sends), shownSends)] {
		label := "send     "
		if v.Outcome != abi.Success.String() && !v.sendsKept && !s.AtOnce {
			label = "not sent "
		}
		var b strings.Builder
		fmt.Fprintf(&b, "%s %s", s.Queue, s.Job)
		if s.DelayMS > 0 {
			fmt.Fprintf(&b, " in %s", time.Duration(s.DelayMS)*time.Millisecond)
		}
		if s.Key != "" {
			fmt.Fprintf(&b, " key %s", s.Key)
		}
		for _, name := range s.Headers.Names() {
			fmt.Fprintf(&b, " %s=%s", name, strings.Join(s.Headers[name], ","))
		}
		payload := s.Payload
		if s.PayloadBase64 != "" {
			payload = "base64 " + s.PayloadBase64
		}
		fmt.Fprintf(w, "%s %s: %s\n", label, cli.PrintableLines(b.String()), cli.PrintableLines(drivers.Abridge(payload, shownPayload)))
		shortened = shortened || len(payload) > shownPayload
	}
	if shortened {
		fmt.Fprintf(w, "messages  %d in all; --json shows each of them whole\n", len(v.Sends))
	}
}
