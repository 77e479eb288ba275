package problems_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestExcessNamesTenCustomersAndCountsTheRest(t *testing.T) {
	const ten = ": a, b, c, d, e, f, g, h, i, j"
	for names, want := range map[string]string{"jihgfedcba": ten, "lkjihgfedcba": ten + " and 2 more"} {
		got := problems.OfExcess("host", "schedules", map[string][]string{"basic": strings.Split(names, "")})
		if len(got) != 1 || !strings.HasSuffix(got[0].Text, want) {
			t.Errorf("the notes for %d customers are %+v, want one that ends in %q", len(names), got, want)
		}
	}
}
