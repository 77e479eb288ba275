package merge

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/guesthand/guesthand/drivers"
)

// cancellation is the bucket entry that marks a message as cancelled. Its key is derived from the message's id, because
// some brokers cannot look up a waiting message's payload, and so the message's merge key is not known.
type cancellation struct {
	Token uint64 `json:"token"` // tells two cancellations of one id apart; never 0
	// Handlers limits the cancellation to the messages of these handlers, unless it is empty. Older hosts ignore this
	// field, and so merge fewer messages.
	Handlers []string `json:"handlers,omitempty"`
}

func cancellationKey(queue, id string) []byte {
	return hex.AppendEncode(nil, digest("cancelled", queue, id))
}

// Cancel records in the Bucket that a message was cancelled. From then on, no unique message is merged into the
// cancelled message. If handlers are given, messages of other handlers with the same id are not affected.
func Cancel(ctx context.Context, b drivers.Bucket, queue, id string, handlers ...string) error {
	if len(handlers) > 0 {
		switch _, err := b.Get(ctx, cancellationKey(queue, id)); {
		case err == nil:
			// The id was cancelled before, perhaps for other handlers. Cover all handlers, so that this stays in force.
			handlers = nil
		case !errors.Is(err, drivers.ErrNotFound):
			return err
		}
	}
	value, err := json.Marshal(cancellation{Token: rand.Uint64() | 1, Handlers: handlers})
	if err != nil {
		return err
	}
	return b.Put(ctx, cancellationKey(queue, id), value, keepStarted)
}

// cancelled returns the token of a message's last cancellation, or 0.
func (s *Store) cancelled(ctx context.Context, queue, handler, id string) (uint64, error) {
	key := cancellationKey(queue, id)
	value, err := s.read(ctx, key)
	if err != nil {
		return 0, err
	}
	var c cancellation
	err = decode(key, value, &c)
	if len(c.Handlers) > 0 && !slices.Contains(c.Handlers, handler) {
		return 0, err
	}
	return c.Token, err
}
