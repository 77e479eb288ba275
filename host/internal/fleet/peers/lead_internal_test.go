package peers

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

func TestLeadIsThatOfTheFastestClock(t *testing.T) {
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	showing := func(hour string) (a membership.Answer) {
		a.Asked, a.Received, a.Value = noon, noon, []byte(`{"now":"2026-01-01T`+hour+`:00:00Z"}`)
		return a
	}
	var silent membership.Answer
	checktest.Equal(t, "the lead", checktest.Must(leadOf([]membership.Answer{silent, showing("20"), showing("13")}))(t), 8*time.Hour)
	checktest.Equal(t, "that of a slow host", checktest.Must(leadOf([]membership.Answer{showing("04")}))(t), 0)
	_, err := leadOf([]membership.Answer{showing("no")})
	checktest.Equal(t, "whether a damaged answer is an error", err != nil, true)
}
