package natsdriver

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// Two hosts can drop the same message, for example during an erasure.
func TestDeleteAMessageTwice(t *testing.T) {
	t.Parallel()
	d, err := Open(t.Context(), Options{URL: natstest.Start(t).URL})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	for name, denied := range map[string]bool{"open": false, "denied": true} {
		_, err := d.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, DenyDelete: denied})
		for i := 0; i < 3 && err == nil; i++ {
			_, err = d.js.Publish(t.Context(), name, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, seq := range []uint64{2, 2, 1, 1} {
			if err := d.deleteMessage(t.Context(), name, seq); (err != nil) != denied {
				t.Errorf("deleteMessage(%s, %d) = %v", name, seq, err)
			}
		}
	}
}
