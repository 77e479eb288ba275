package cohort

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/logkey"
)

// blob is the random name of a JSON text, which changes only when its cohort gives up its results; 0 means none. The text is
// stored in parts, because brokers limit the size of values. Only the last part is shorter than partSize.
type blob uint64

const partSize = 128 << 10

func (b blob) key(h *head, part int) []byte {
	return []byte(h.life().key("blob", strconv.FormatUint(uint64(b), 36)+"-"+strconv.Itoa(part)))
}

// putBlob stores a new blob. If that fails, it leaves nothing, because the store may be full.
func (s *Store) putBlob(ctx context.Context, h *head, v any) (b blob, parts int, err error) {
	b = blob(rand.Uint64()>>1 | 1)
	if parts, err = s.writeBlob(ctx, h, b, v); err != nil {
		s.dropBlob(ctx, h, b, parts)
		return 0, 0, err
	}
	return b, parts, nil
}

// writeBlob returns how many parts it has written, or tried to.
func (s *Store) writeBlob(ctx context.Context, h *head, b blob, v any) (parts int, err error) {
	text, err := json.Marshal(v)
	for ; err == nil && parts*partSize <= len(text); parts++ {
		err = s.o.Bucket.Put(ctx, b.key(h, parts), text[parts*partSize:min((parts+1)*partSize, len(text))], h.ttl())
	}
	return parts, err
}

// errNoBlob is not drivers.ErrNotFound, which would say that there is no such cohort.
var errNoBlob = errors.New("a value is missing from bucket " + BucketName)

func (s *Store) getBlob(ctx context.Context, h *head, b blob, v any) error {
	var text []byte
	for i := 0; len(text) == i*partSize; i++ {
		part, err := s.o.Existing.Get(ctx, b.key(h, i))
		if errors.Is(err, drivers.ErrNotFound) {
			return fmt.Errorf("%w: %s", errNoBlob, b.key(h, i))
		}
		if err != nil {
			return err
		}
		text = append(text, part...)
	}
	return json.Unmarshal(text, v)
}

// dropBlob frees a blob early. If that fails, it expires with its cohort.
func (s *Store) dropBlob(ctx context.Context, h *head, b blob, parts int) {
	for i := range parts {
		if err := s.o.Bucket.Delete(ctx, b.key(h, i)); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			s.o.Logger.Debug("could not delete the stored copies of members", logkey.Cohort, h.ID, logkey.Error, err)
			return
		}
	}
}

// deleteParts deletes the parts of a blob from one on. It ends at the first that is missing.
func (s *Store) deleteParts(ctx context.Context, h *head, b blob, from int) error {
	for i := from; ; i++ {
		switch err := s.o.Bucket.Delete(ctx, b.key(h, i)); {
		case errors.Is(err, drivers.ErrNotFound):
			return nil
		case err != nil:
			return err
		}
	}
}
