package admin_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/ledger"
)

// The number of waiting requests is limited, and they are answered when the host stops. A client that may not
// wait asks again and again.
func TestWaitersAreBounded(t *testing.T) {
	f := &fake{rows: []ledger.Row{{ID: "m", Queue: "q", Settlement: ledger.Acked, Finished: time.Now()}}}
	address, _, stop := serve(t, f, "")
	const most = 128
	statuses := make(chan int, most)
	for range most {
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
	hosttest.Eventually(t, time.Minute, "all to wait", func() bool { return f.waiting.Load() == most })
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
	for range most {
		if status := <-statuses; status != 200 {
			t.Errorf("the waiting request got status %d", status)
		}
	}
}
