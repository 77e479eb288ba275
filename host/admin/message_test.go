package admin_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// The number of waiting requests is limited, and they are answered when the host stops. A client that may not
// wait asks again and again.
func TestWaitersAreBounded(t *testing.T) {
	f := &fake{rows: []ledger.Row{{ID: "m", Queue: "q", Settlement: ledger.Acked, Finished: time.Now()}}}
	address, _, stop := serve(t, f, "", admin.Patient)
	const maximum = 4096
	statuses := make(chan int, maximum)
	for range maximum {
		go func() {
			res, err := http.Get("http://" + address + "/v1/messages/m?wait=1m")
			if err != nil {
				statuses <- 0
				return
			}
			res.Body.Close()
			statuses <- res.StatusCode
		}()
	}
	hosttest.Eventually(t, time.Minute, "all to wait", func() bool { return f.waiting.Load() == maximum })
	if status, answer := request(t, "GET", "http://"+address+"/v1/messages/m?wait=1m", "", nil); status != 503 {
		t.Errorf("one more: status %d, %s", status, answer)
	}
	if status, answer := request(t, "GET", "http://"+address+"/v1/messages/m?wait=soon", "", nil); status != 400 {
		t.Errorf("no duration: status %d, %s", status, answer)
	}
	c, err := admin.NewClient("http://"+address, "")
	if err != nil {
		t.Fatal(err)
	}
	if row, err := c.End(t.Context(), "", "m"); err != nil || row.ID != "m" {
		t.Errorf("%+v, %v", row, err)
	}
	if err := stop(); err != nil {
		t.Errorf("stop: %v", err)
	}
	for range maximum {
		if status := <-statuses; status != 200 {
			t.Errorf("the waiting request got status %d", status)
		}
	}
}

// A host waits for at most a minute. If the message's last run is then still the death before its replay, the client
// asks again.
func TestClientPassesOverAReplayedDeath(t *testing.T) {
	death := ledger.Row{ID: "m", Queue: "q", Attempt: 1, Settlement: ledger.DeadLettered, Finished: time.Now()}
	address, _, _ := serve(t, &fake{rows: []ledger.Row{death}}, "")
	if _, answer := request(t, "GET", "http://"+address+"/v1/messages/m?wait=1ms", "", nil); !strings.Contains(answer, `"timed_out":true`) {
		t.Errorf("the host answers %s", answer)
	}
	answers := make(chan admin.Fate, 2)
	answers <- admin.Fate{Runs: []ledger.Row{death}, TimedOut: true}
	answers <- admin.Fate{Runs: []ledger.Row{{ID: "m", Attempt: 2, Settlement: ledger.Acked}, death}}
	close(answers)
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(<-answers); err != nil {
			t.Error(err)
		}
	}))
	defer host.Close()
	c, err := admin.NewClient(host.URL, "")
	if err != nil {
		t.Fatal(err)
	}
	if row, err := c.End(t.Context(), "", "m"); err != nil || row.Attempt != 2 {
		t.Errorf("%+v, %v", row, err)
	}
}
