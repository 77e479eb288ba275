package redact

import (
	"net/http"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestSecretHeadersAreRedactedEverywhere(t *testing.T) {
	header := func() map[string][]string {
		return map[string][]string{"Authorization": {"Basic LEAK"}, "X-Card": {"41"}, "Accept": {"text/plain"}}
	}
	r := engine.Record{Headers: header(), Sends: []engine.Send{{Message: drivers.Message{Headers: header()}}},
		Calls: []engine.OutsideCall{{Header: header(), Answer: &engine.Answer{Header: header()}}}}
	New([]string{"x-card"}, nil).Redact(&r)
	for place, h := range map[string]map[string][]string{
		"message": r.Headers, "follow-up message": r.Sends[0].Message.Headers, "request": r.Calls[0].Header, "answer": r.Calls[0].Answer.Header,
	} {
		for name, want := range map[string]string{"Authorization": redacted, "X-Card": redacted, "Accept": "text/plain"} {
			if got := http.Header(h).Get(name); got != want {
				t.Errorf("the header %s of the %s is %q, want %q", name, place, got, want)
			}
		}
	}
}
