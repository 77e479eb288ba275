package embeddeddriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// The key of a message that has ended holds over restarts, and only for its job.
func TestKeysSurviveRestarts(t *testing.T) {
	t.Parallel()
	dir, jobs := t.TempDir(), []string{"a", "b", "c"}
	for start := range jobs {
		d, q := openStore(t, dir)
		for i, job := range jobs[:start+1] {
			sent := q.Send(t.Context(), []drivers.Message{{Job: job, Key: "k"}})[0]
			if sent.Err != nil || sent.Duplicate != (i < start) {
				t.Fatalf("start %d, job %s: %+v", start, job, sent)
			}
		}
		queuetest.SettleAll(t, q, drivers.Ack, queuetest.Take(t, q, 1)...)
		queuetest.HasDepth(t, q, 0)
		closeAll(t, d)
	}
}
