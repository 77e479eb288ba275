package usage_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

// The first answer counts, so one to a foreign question would report work that its own feature has never done.
func TestUsageLeavesOtherQuestionsAlone(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		answer, err := s.Start("a").Features().Answer(t.Context(), &ask.Question{Text: []byte(`{"of_a_newer_host":true}`)})
		if answer != nil || err != nil {
			t.Errorf("the answer to an unknown question is %v, %v; want none", answer, err)
		}
	})
}
