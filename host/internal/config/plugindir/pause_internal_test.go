package plugindir

import (
	"testing"
	"time"
)

func TestLargeDirectoriesAreLookedAtLessOften(t *testing.T) {
	for _, tt := range []struct{ took, want time.Duration }{
		{0, time.Second}, {time.Millisecond, time.Second}, {2 * time.Millisecond, 2 * time.Second},
		{10 * time.Millisecond, 10 * time.Second}, {time.Minute, 10 * time.Second},
	} {
		if got := pause(time.Second, tt.took); got != tt.want {
			t.Errorf("after a look of %s: %s, want %s", tt.took, got, tt.want)
		}
	}
}
