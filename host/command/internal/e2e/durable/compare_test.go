package durable_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/author"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/records"
)

const recordConfig = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
concurrency = 4
[queues.mail]
broker = "b"
handler = "absent"
unknown_job = { wait = "1h" }
[handlers.shop]
kv = {}
send = ["mail"]
config = { server = "%[1]s" }
http = { allow = ["%[1]s"], allow_private = ["127.0.0.1"] }
record = { share = 1, redact = ["card"] }
[admin]
listen = "none"
`

// A host records 200 orders, or 10,000 in a soak. The same module does the same with each of them. A version with a
// discount differs exactly for the orders that get one. Neither comparison sends a request.
func TestCompare(t *testing.T) {
	t.Parallel()
	orders := 200
	if sitetest.Soak() {
		orders = 10_000
	}
	over := orders * 3 / 4
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s %d;", r.URL.Path, requests.Add(1))
	}))
	defer server.Close()
	s := sitetest.New(t, fmt.Sprintf(recordConfig, server.URL))
	same := hosttest.Shop(t, "")
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "shop", same)
	s.Write("same.wasm", string(same))
	s.Write("discount.wasm", string(hosttest.Shop(t, strconv.Itoa(over))))

	host := s.Start()
	messages := make([]drivers.Message, orders)
	for total := range messages {
		messages[total] = drivers.Message{ID: strconv.Itoa(total), Job: "shop",
			Payload: fmt.Appendf(nil, `{"total":%d,"card":"4111-%d"}`, total, total)}
	}
	service, done, err := (&cli.Globals{Config: filepath.Join(s.Dir, "config.toml")}).Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sent, err := service.Send(t.Context(), "q", messages)
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		t.Fatal(err)
	}
	done()
	hosttest.Eventually(t, 10*sitetest.Patience, "every order ends", func() bool { return s.Drained("q") })
	host.Stop()
	asked := requests.Load()

	out, stderr, status := s.Do("compare", "same.wasm", "--job", "shop")
	if status != 0 || out != fmt.Sprintf("0 of %d messages differ\n", orders) {
		t.Errorf("the same module: status %d\n%.3000s%s", status, out, stderr)
	}
	out, stderr, status = s.Do("compare", "discount.wasm", "--job", "shop", "--json")
	found := sitetest.Lines[author.Comparison](t, out)
	if status != sitetest.ExitNotFine || len(found) != orders-over { // orders-over-1 messages, and the sum
		t.Errorf("another version: status %d, %d lines\n%.3000s%s", status, len(found), out, stderr)
	}
	for _, c := range found[:len(found)-1] {
		if total, err := strconv.Atoi(c.ID); err != nil || total <= over {
			t.Errorf("order %s differs: %+v", c.ID, c.Changes)
		}
		if len(c.Changes) != 1 || c.Changes[0].What != "call" {
			t.Errorf("order %s: %+v", c.ID, c.Changes)
		}
	}
	out, stderr, status = s.Do("replay", "7")
	if status != 0 || !strings.Contains(out, `/charge {"total":7,"card":"redacted",`) || !strings.Contains(out, "outcome   success") {
		t.Errorf("replay: status %d\n%s%s", status, out, stderr)
	}
	listed := sitetest.Lines[author.RecordedRun](t, s.Must("record", "shop", "--json"))
	if len(listed) != 20 || listed[0].Calls != 4 {
		t.Fatalf("record: %+v", listed)
	}
	s.Must("replay", listed[0].Run)
	if n := requests.Load(); n != asked {
		t.Errorf("%d requests went out", n-asked)
	}
	for run, err := range records.Read(filepath.Join(s.Dir, "data", "records"), "shop") {
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(run.Payload, []byte("4111-")) || len(run.Calls) > 0 && bytes.Contains(run.Calls[0].Body, []byte("4111-")) {
			t.Errorf("a card number was stored: %s", run.Payload)
		}
	}
}
