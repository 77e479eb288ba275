package startfail_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/startfail"
)

func TestCauseOf(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want startfail.Cause
	}{
		{nil, startfail.Other},
		{errors.New("MemoryError: API_TIMEOUT (start_timeout)"), startfail.Other},
		{failed(startfail.Memory, "no room"), startfail.Memory},
		{fmt.Errorf("job.py: %w", failed(startfail.Timeout, "late")), startfail.Timeout},
	} {
		if got := startfail.CauseOf(tc.err); got != tc.want {
			t.Errorf("CauseOf(%v) = %d, want %d", tc.err, got, tc.want)
		}
	}
}

// failed returns an error with a cause.
func failed(cause startfail.Cause, text string) error {
	return struct {
		startfail.Tag
		error
	}{startfail.TagOf(cause), errors.New(text)}
}
