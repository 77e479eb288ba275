package problems_test

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestOfEqualProblemsTheLatestComesFirst(t *testing.T) {
	letters := func(id string, count int, last int64) problems.Problem {
		p := problems.Problem{Kind: problems.DeadLetter}
		p.ID, p.Count, p.Last = id, count, time.Unix(last, 0)
		return p
	}
	var got []string
	for _, p := range problems.ByUrgency([]problems.Problem{letters("earlier", 1, 2), letters("later", 1, 3), letters("many", 9, 1)}) {
		got = append(got, p.ID)
	}
	if want := []string{"many", "later", "earlier"}; !slices.Equal(got, want) {
		t.Errorf("ByUrgency() = %q, want %q", got, want)
	}
}
