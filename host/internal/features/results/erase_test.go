package results_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

func fateOf(h *featuretest.Host, m drivers.Sent, wait string) string {
	f := featuretest.Read[admin.Fate](h.Call("GET /v1/messages/"+m.ID+"?queue=q&job=job&ticket="+m.Ticket+wait, nil))
	if f.TimedOut {
		return "timed out"
	}
	return strings.TrimSpace(f.State + " " + f.Reason)
}

func TestTicketsOfAnErasedCustomer(t *testing.T) {
	for _, driver := range []string{"memory", "alone"} {
		featuretest.Run(t, "handlers.job.timeout = '1h'\nbrokers.b.driver = '"+driver+"'", func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			delayed := featuretest.Message("ID-of-eve-1", "eve", "0")
			delayed.NotBefore = time.Now().Add(time.Hour)
			sent := a.Put(featuretest.Message("ID-of-eve-0", "eve", "hang"), delayed, featuretest.Message("ID-of-eve-2", "eve", "0"),
				featuretest.Message("ID-of-eve-3", "eve", "12"), featuretest.Message("other", "acme", "hang"))
			waited := make(chan string)
			go func() { waited <- fateOf(a, sent[0], "&wait=1m") }()
			s.Pass(5 * time.Second)
			a.Call("DELETE /v1/customers/eve", nil).OK()
			stagetest.Equal(t, "the wait that began before the erasure", <-waited, "cancelled erased")
			for i, want := range []string{"cancelled erased", "cancelled erased", "unknown erased", "unknown erased"} {
				stagetest.Equal(t, "the state of "+sent[i].ID, fateOf(a, sent[i], ""), want)
				stagetest.Equal(t, "a wait for "+sent[i].ID, fateOf(a, sent[i], "&wait=1m"), "cancelled erased")
				label := stagetest.Must(a.Lookup().Kept("q").Latest(t.Context(), "q", "", sent[i].ID))(t)
				stagetest.Equal(t, sent[i].ID+" has a label", label != nil, false)
			}
			stagetest.Equal(t, "the other customer's message", fateOf(a, sent[4], ""), "running")
		})
	}
}
