package natsdriver_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// A producer's header must not block a message's dead letter, even if its name begins like the host's.
func TestDeadLetterLosesProducersPrefixedHeader(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{}, drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "m", Job: "job", Key: "k",
		Headers: drivers.Header{"Guesthand-Tenant": {strings.Repeat("x", 64<<10-300)}}})
	settle(t, q, bury(receive(t, q, 1)[0]))
	letters, err := q.(drivers.DeadLetters).GetDead(t.Context(), "m")
	if err != nil || len(letters) != 1 {
		t.Fatalf("%d letters, %v", len(letters), err)
	}
	if h := letters[0].Headers; h["Guesthand-Tenant"] != nil || h["Guesthand-Key"] == nil {
		t.Errorf("the letter has the headers %q", h.Names())
	}
}
