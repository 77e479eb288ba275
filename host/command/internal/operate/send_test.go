package operate

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
)

// partial is a host whose broker confirms only every second message.
type partial struct{ host.Service }

func (partial) Send(_ context.Context, _ string, ms []drivers.Message) ([]drivers.Sent, error) {
	sent := make([]drivers.Sent, len(ms))
	for i := range ms {
		sent[i].ID = strconv.Itoa(i)
		if i%2 == 0 {
			sent[i].Err = errors.New("no answer")
		}
	}
	return sent, nil
}

func TestSendCountsWhatWasConfirmed(t *testing.T) {
	sent, err := sendSome(t.Context(), partial{}, "q", drivers.Message{Job: "j"}, 6)
	if err == nil || !slices.Equal(sent, []drivers.Sent{{ID: "1"}, {ID: "3"}, {ID: "5"}}) {
		t.Errorf("%+v, %v", sent, err)
	}
}
