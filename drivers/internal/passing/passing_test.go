package passing_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/passing"
)

func TestTurns(t *testing.T) {
	for _, c := range []struct {
		batch, deferred, others int
		want                    string
	}{
		{1, 3, 2, "d o d o d"},
		{1, 3, 0, "d d d"},
		{3, 6, 6, "ddo doo ddo doo"},
		{4, 1, 6, "dooo ooo"},
		{4, 6, 1, "ddod ddd"},
	} {
		var turns passing.Turns
		var batches []string
		for left := c; left.deferred+left.others > 0; {
			batch := ""
			from := func(letter string, ready *int) func(int) int {
				return func(n int) int {
					n = min(n, *ready)
					*ready -= n
					batch += strings.Repeat(letter, n)
					return n
				}
			}
			if n := turns.Take(c.batch, from("d", &left.deferred), from("o", &left.others)); n != len(batch) || n == 0 {
				t.Fatalf("%+v: Take() = %d, and took %q", c, n, batch)
			}
			batches = append(batches, batch)
		}
		if got := strings.Join(batches, " "); got != c.want {
			t.Errorf("%+v: took %q", c, got)
		}
	}
}
