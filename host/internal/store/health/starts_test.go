package health_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/health"
)

func TestStarts(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name              string
		start, run, later time.Duration
		lost, kept        int
		want              string
	}{
		{"each message starts", 900 * ms, 100 * ms, 0, 3, 0, "90 %, 900ms for each start, because why"},
		{"each hundredth does", 300 * ms, ms, 0, 3, 297, "75 %, 300ms for each start, because why"},
		{"in the period before", 900 * ms, 100 * ms, 59 * time.Minute, 3, 0, "90 %, 900ms for each start, because why"},
		{"long ago", 900 * ms, 100 * ms, 61 * time.Minute, 3, 0, ""},
		{"each slot starts once", 900 * ms, ms, 0, 0, 50, ""},
		{"two crashes", 900 * ms, ms, 0, 2, 0, ""},
		{"long runs", 900 * ms, 901 * ms, 0, 10, 0, ""},
		{"cheap starts", ms / 10, ms / 100, 0, 10, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s health.Starts
			for i := range tt.lost + tt.kept {
				s.Ran(tt.start, tt.run, i < tt.kept)
			}
			time.Sleep(tt.later)
			got, ok := s.Trouble("why")
			if ok != (tt.want != "") || (ok && got.Cause != tt.want) {
				t.Errorf("%s: Trouble() = %q, %t, want %q", tt.name, got.Cause, ok, tt.want)
			}
		})
	}
}
