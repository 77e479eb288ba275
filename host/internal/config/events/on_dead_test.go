package events_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestOnDeadGetsTheDeadLetter(t *testing.T) {
	const settings = `
on_dead = "other/bury"
ledger.payloads = "4KiB"
queues.q.handler = "job"
queues.other = { broker = "b", handler = "job" }`
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a, m := s.Start("a"), featuretest.Message("m", "acme", "12;why")
		m.Job = "routed"
		a.Put(m)
		letters := checktest.Must(a.Dead(t.Context(), "q"))(t)
		for range 2 {
			s.Pass(5 * time.Second)
			letter := checktest.Must(letters.GetDead(t.Context(), "m"))(t)[0]
			id := checktest.Must(a.Runs(t.Context(), ledger.Filter{Queue: "other", Limit: 1}))(t)[0].ID
			payload := checktest.Must(a.Runs(t.Context(), ledger.Filter{ID: id}))(t)[0].Message.Payload
			checktest.OK(t, "replaying", letters.ReplayDead(t.Context(), letter.Entry))
			letter.Entry = "" // the broker does not tell the host
			checktest.Equal(t, "the payload", string(payload), string(checktest.Must(json.Marshal(letter))(t)))
		}
	})
}
