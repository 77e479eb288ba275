package operate

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
)

func TestUsageSaysIfItsPeriodIsWidened(t *testing.T) {
	for _, widened := range []bool{false, true} {
		var lines, notes strings.Builder
		r := meter.Report{Widened: widened, Items: []meter.Item{{}}}
		if err := printUsageJSON(&lines, r); err != nil || strings.Contains(lines.String(), `"widened":true`) != widened {
			t.Errorf("printUsageJSON() with widened = %t prints %q, %v", widened, &lines, err)
		}
		if err := noteOnUsage(&notes, r); err != nil || strings.Contains(notes.String(), "is widened") != widened {
			t.Errorf("noteOnUsage() with widened = %t prints %q, %v", widened, &notes, err)
		}
	}
}
