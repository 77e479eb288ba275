package durable_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/features/signals"
)

func TestTraceOfASignalKeepsSecrets(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, sitetest.Embedded+fmt.Sprintf(`
[ledger]
payloads = "4KiB"
[queues.q]
broker = "b"
[handlers.approve]
durable = true
redact = ["pin"]
secrets.KEY = "env:KEY"
[admin]
listen = %q
tokens.ann = { token = "env:ANN", roles = ["send", "read"] }
tokens.one = { token = "env:ONE", roles = ["inspect"], queues = ["q/approve"] }
`, address))
	s.Write(".env", "KEY=sesame-4711\nANN=token-of-ann\nONE=token-of-one")
	s.Puppet("approve")
	s.Start()
	s.AwaitLoaded("approve")
	client := func(token string) *admin.Client {
		c, err := admin.NewClient("http://"+address, token)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	ann := client("token-of-ann")
	if _, err := ann.Signal(t.Context(), "q", "approval/sesame-4711", []byte(`{"ok":true,"pin":"98765432"}`)); err != nil {
		t.Fatal(err)
	}
	out := s.Must("signals", "q")
	if !strings.Contains(out, "ann 127.0.0.1:") || !strings.Contains(out, `"ok":true`) || strings.Contains(out+s.Stored(), "sesame-4711") ||
		strings.Contains(out+s.Stored(), "98765432") {
		t.Errorf("the trace is\n%s", out)
	}
	if all, err := ann.Signals(t.Context(), signals.Query{Queue: "q", Limit: 1}); err != nil || len(all) != 1 || all[0].Message != nil {
		t.Errorf("the role read gets %+v, %v", all, err)
	}
	if all, err := client("token-of-one").Signals(t.Context(), signals.Query{Queue: "q", Limit: 1}); err == nil {
		t.Errorf("a token for one job gets %+v", all)
	}
}
