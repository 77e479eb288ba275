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

// blob is the random name of a JSON text that never changes; 0 means none. The text is stored in parts, because brokers
// limit the size of values. Only the last part is shorter than partSize.
type blob uint64

const partSize = 128 << 10

func (b blob) key(h *head, part int) []byte {
	return []byte(h.life().key("blob", strconv.FormatUint(uint64(b), 36)+"-"+strconv.Itoa(part)))
}

func (s *Store) putBlob(ctx context.Context, h *head, v any) (b blob, parts int, err error) {
	text, err := json.Marshal(v)
	if err != nil {
		return 0, 0, err
	}
	b, parts = blob(rand.Uint64()>>1|1), len(text)/partSize+1
	for i := range parts {
		part := text[i*partSize : min((i+1)*partSize, len(text))]
		if err := s.o.Bucket.Put(ctx, b.key(h, i), part, h.ttl()); err != nil {
			return 0, 0, err
		}
	}
	return b, parts, nil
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
