package problems_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestFold(t *testing.T) {
	of := func(kind problems.ProblemKind, job, owner string) problems.Problem {
		p := problems.New(kind, "", job, "text", time.Time{})
		p.Owner = owner
		return p
	}
	own, paused, slow := of(problems.Failing, "own", ""), of(problems.Paused, "a", ""), of(problems.Starting, "s", "acme")
	for _, c := range []struct {
		list []problems.Problem
		want []string
	}{
		{[]problems.Problem{own}, []string{"failing: text"}},
		{[]problems.Problem{slow}, []string{"starting: slow starts in 1 handler of 1 customer"}},
		{[]problems.Problem{own, of(problems.Failing, "a", "acme"), of(problems.DeadLetter, "a", "acme"), of(problems.Refused, "b", "beta"), slow, paused},
			[]string{"failing: text", "customers: failures in 3 handlers of 2 customers", "paused: text"}},
	} {
		if got := problems.Fold(c.list); len(got) != len(c.list) {
			t.Errorf("without a summary, Fold() leaves %d of %d problems", len(got), len(c.list))
		}
		var got []string
		for _, p := range problems.Fold(problems.WithSummary(c.list)) {
			text, _, _ := strings.Cut(p.Text, ";")
			got = append(got, string(p.Kind)+": "+text)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("Fold() = %q, want %q", got, c.want)
		}
	}
}
