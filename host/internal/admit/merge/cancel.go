package merge

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"math/rand/v2"

	"github.com/guesthand/guesthand/drivers"
)

// cancellation is the entry of a message that was cancelled. It goes by the message's id, because some brokers cannot look up
// the payload, and so its key is not known.
type cancellation struct {
	Token uint64 `json:"token"` // tells two cancellations of one id apart; never 0
}

func cancellationKey(queue, id string) []byte {
	return hex.AppendEncode(nil, digest("cancelled", queue, id))
}

// Cancel notes in the Bucket that a message was cancelled. From then on, no unique message is merged into it.
func Cancel(ctx context.Context, b drivers.Bucket, queue, id string) error {
	value, err := json.Marshal(cancellation{Token: rand.Uint64() | 1})
	if err != nil {
		return err
	}
	return b.Put(ctx, cancellationKey(queue, id), value, keepStarted)
}

// cancelled returns the token of a message's last cancellation, or 0.
func (s *Store) cancelled(ctx context.Context, queue, id string) (uint64, error) {
	key := cancellationKey(queue, id)
	value, err := s.read(ctx, key)
	if err != nil {
		return 0, err
	}
	var c cancellation
	err = decode(key, value, &c)
	return c.Token, err
}
