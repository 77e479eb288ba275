package status

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// Problems and batches of a host with a wrong clock have the times of this host. A silent host is a problem.
func TestSurveyOfWrongClocks(t *testing.T) {
	now := time.Now()
	for _, wrong := range []time.Duration{time.Hour, -time.Hour} {
		there := now.Add(wrong)
		text, err := json.Marshal(peers.Report{Now: there, Batches: []dead.Batch{{Begins: there}},
			Problems: []problems.Problem{problems.New(problems.Broken, "", "orders", "broken", there)}})
		if err != nil {
			t.Fatal(err)
		}
		r, err := peers.ReportOf(membership.Answer{Value: text, Asked: now, Received: now})
		if err != nil {
			t.Fatal(err)
		}
		var s peers.Survey
		s.Items = []peers.Report{r, {HostStatus: peers.HostStatus{Worker: "web2", Silent: true}}}
		if all := s.Problems(); len(all) != 2 || !all[0].First.Equal(now) || all[1].Kind != problems.HostAway {
			t.Errorf("%s: %+v", wrong, all)
		}
		var o Overview
		o.add(&r)
		if !o.Batches[0].Begins.Equal(now) {
			t.Errorf("%s: %+v", wrong, o.Batches)
		}
	}
}
