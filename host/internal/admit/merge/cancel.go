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

// cancellation is the entry of a message that was cancelled. It goes by the message's id, because some brokers cannot look up
// the payload, and so its key is not known.
type cancellation struct {
	Token uint64 `json:"token"` // tells two cancellations of one id apart; never 0
	// Handlers, unless it is empty, are those whose message was cancelled. Older hosts ignore it, and merge less.
	Handlers []string `json:"handlers,omitempty"`
}

func cancellationKey(queue, id string) []byte {
	return hex.AppendEncode(nil, digest("cancelled", queue, id))
}

// Cancel notes in the Bucket that a message was cancelled. From then on, no unique message is merged into it. With
// handlers, the messages of other handlers with this id are not affected.
func Cancel(ctx context.Context, b drivers.Bucket, queue, id string, handlers ...string) error {
	if len(handlers) > 0 {
		switch _, err := b.Get(ctx, cancellationKey(queue, id)); {
		case err == nil: // the earlier cancellation must stay in force, whichever handler it was for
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
