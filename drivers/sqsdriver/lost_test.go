package sqsdriver_test

import (
	"errors"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// aws/aws-sdk-java#1628: SQS refuses to extend a lease that another worker has taken over as an invalid value.
func TestRenewalOfLostLease(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{lease: time.Hour})
	b.sendIDs("m")
	old := b.take(1)
	b.s.Expire("guesthand_q")
	benchOn(t, b.s, setting{lease: time.Hour}).take(1)
	if err := b.q.Renew(t.Context(), old)[0]; !errors.Is(err, drivers.ErrLeaseLost) {
		t.Errorf("renew: %v, want ErrLeaseLost", err)
	}
}
