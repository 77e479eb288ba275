package standin

import (
	"encoding/base64"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Send is a message that a handler sent.
type Send struct {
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

// Sends returns the messages of a run for a report.
func Sends(sends []engine.Send) []Send {
	out := make([]Send, len(sends))
	for i, s := range sends {
		v := Send{Queue: s.Queue, Job: s.Message.Job, DelayMS: s.Delay.Milliseconds(), Key: s.Message.Key, Headers: s.Message.Headers.Clone()}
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
