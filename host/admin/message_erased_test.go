package admin_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
)

func TestAnErasedMessageShowsOnlyThatItWasErased(t *testing.T) {
	featuretest.Run(t, customerTokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("basic", "acme", "sync", hosttest.Puppet(t))
		sent := featuretest.Read[struct{ ID, Ticket string }](a.Call("POST /v1/queues/q/jobs/sync", "0"))
		a.Ended(sent.ID)
		fate := func() admin.Fate {
			return featuretest.Read[admin.Fate](a.Call("GET /v1/messages/"+sent.ID+"?queue=q&job=sync&ticket="+sent.Ticket, nil))
		}
		s.Until("the message has succeeded", func() bool { return fate().State == "succeeded" })
		a.Call("DELETE /v1/customers/acme", nil).OK()
		f := fate()
		checktest.Equal(t, "after the erasure", []any{f.State, f.Reason, len(f.Runs)}, []any{"unknown", peers.ReasonErased, 0})
	})
}
