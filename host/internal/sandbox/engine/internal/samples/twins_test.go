package samples

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestRandomPartsExcuseNothingElse(t *testing.T) {
	large := strings.Repeat(" ", maxText)
	for _, tt := range []struct {
		name, cold, warm string
		shift            uint64 // 0: both runs draw the same number
		differs          bool
	}{
		{name: "other numbers", cold: "bob_%d_x", warm: "bob_%d_x", shift: 1},
		{name: "a kept name before", cold: "bob_%d", warm: "ada_%d", differs: true},
		{name: "a kept name after", cold: "%xbob", warm: "%xada", shift: 1, differs: true},
		{name: "the same large body", cold: "bob %d" + large, warm: "bob %d" + large},
		{name: "a kept name in a large body", cold: "bob %d" + large, warm: "ada %d" + large, differs: true},
	} {
		difference, err := Compare(func(seed int) (cold, warm *Trace, err error) {
			number := func(stream uint64) uint64 { return rand.NewPCG(uint64(seed), stream).Uint64() }
			cold, warm = new(Trace), new(Trace)
			cold.Add("the result", fmt.Sprint(number(2)), fmt.Appendf(nil, tt.cold, number(0)))
			warm.Add("the result", fmt.Sprint(number(3)), fmt.Appendf(nil, tt.warm, number(tt.shift)))
			return cold, warm, nil
		})
		if err != nil || strings.HasPrefix(difference, "changes the result") != tt.differs {
			t.Errorf("%s: Compare() = %q, %v; want a difference: %v", tt.name, difference, err, tt.differs)
		}
	}
}
