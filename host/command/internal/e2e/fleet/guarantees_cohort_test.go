package fleet_test

import (
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Each round of TestGuarantees has a cohort, which its dead letters hold. Some changes of every key are members.

func (w *modelWorld) openCohort() {
	c, err := w.sites[0].Client().OpenCohort(w.t.Context(), host.NewCohort{Queue: "q", Then: drivers.Message{Job: "relay"},
		CohortSettings: host.CohortSettings{Hold: true}})
	if err != nil {
		w.t.Fatal(err)
	}
	w.cohort = c.ID
}

func (w *modelWorld) sealCohort() {
	if _, err := w.sites[0].Client().SealCohort(w.t.Context(), w.cohort); err != nil {
		w.t.Fatal(err)
	}
}

func (w *modelWorld) changeOf(id string) (*modelKey, *modelChange) {
	var key, version int
	if _, err := fmt.Sscanf(strings.TrimSuffix(id, ".0"), "%d-%d", &key, &version); err != nil {
		w.t.Fatalf("the id %q: %v", id, err)
	}
	return w.keys[key], w.keys[key].changes[version]
}

// send adds the members of this round to its cohort, and sends the other messages.
func (w *modelWorld) send(s *sitetest.Site, ms []drivers.Message) {
	var others []drivers.Message
	for _, m := range ms {
		if k, c := w.changeIn(m); !k.isMember(c) {
			others = append(others, m)
		} else if _, err := s.Client().AddMembers(w.t.Context(), w.cohort, host.NewMembers{Key: m.ID, Messages: []drivers.Message{m}}); err != nil {
			w.t.Fatal(err)
		}
	}
	w.sendForResults(s, others)
}

// readCohort waits for the closing message, and moves the states of the members into the model.
func (w *modelWorld) readCohort() {
	var closed string
	hosttest.Eventually(w.t, 3*sitetest.Patience, "the closing row", func() bool {
		closed = w.db.Query("DELETE FROM closed RETURNING counts")
		return closed != ""
	})
	list, err := w.sites[0].Client().Members(w.t.Context(), w.cohort, host.MemberFilter{})
	if err != nil {
		w.t.Fatal(err)
	}
	if want := fmt.Sprintf("done: %d of %[1]d", len(list.Items)); closed != want {
		w.t.Errorf("the closing rows are %q, want %q", closed, want)
	}
	for _, m := range list.Items {
		_, c := w.changeOf(m.ID)
		c.counted = append(c.counted, m.State)
		w.counts["members"]++
	}
}
