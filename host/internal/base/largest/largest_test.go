package largest_test

import (
	"maps"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/largest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestCut(t *testing.T) {
	type sizes = map[string]int64
	for name, c := range map[string]struct {
		held sizes
		need int64
		want sizes
	}{
		"only the largest gives way":  {sizes{"a": 10, "b": 100}, 90, sizes{"b": 90}},
		"then both do":                {sizes{"a": 10, "b": 100}, 94, sizes{"a": 2, "b": 92}},
		"equals give only the need":   {sizes{"a": 1, "b": 1, "c": 1}, 1, sizes{"a": 1}},
		"more is needed than is held": {sizes{"a": 1, "b": 2}, 9, sizes{"a": 1, "b": 2}},
		"nothing is needed":           {sizes{"a": 5}, -1, sizes{}},
		"nothing is held":             {nil, 1, sizes{}},
	} {
		cut, got := largest.NewCut(c.held, c.need), sizes{}
		for _, holder := range []string{"a", "b", "c"} {
			for cut.Take(holder, 1) {
				got[holder]++
			}
		}
		if !maps.Equal(got, c.want) || !cut.Done() {
			t.Errorf("%s: the cut took %v, and Done() = %t; want %v and true", name, got, cut.Done(), c.want)
		}
	}
}
