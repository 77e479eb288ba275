package cohort

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// blob is the random name of a JSON text; 0 means none. The text is stored in parts, because brokers limit the size of values.
// Only the last part is shorter than partSize.
type blob uint64

const partSize = 128 << 10

func (b blob) key(h *head, part int) []byte {
	return []byte(h.life().key("blob", strconv.FormatUint(uint64(b), 36)+"-"+strconv.Itoa(part)))
}

// blobStore reads and writes the blobs of a Store.
type blobStore struct{ o *Options }

// put stores a new blob. If that fails, it leaves nothing, because the store may be full.
func (bs *blobStore) put(ctx context.Context, h *head, v any) (b blob, parts int, err error) {
	b = blob(rand.Uint64()>>1 | 1)
	if parts, err = bs.write(ctx, h, b, v); err != nil {
		bs.drop(ctx, h, b, parts)
		return 0, 0, err
	}
	return b, parts, nil
}

// write returns how many parts it has written, or tried to.
func (bs *blobStore) write(ctx context.Context, h *head, b blob, v any) (parts int, err error) {
	text, err := json.Marshal(v)
	for ; err == nil && parts*partSize <= len(text); parts++ {
		err = bs.o.Bucket.Put(ctx, b.key(h, parts), text[parts*partSize:min((parts+1)*partSize, len(text))], h.ttl())
	}
	return parts, err
}

// errNoBlob is not drivers.ErrNotFound, which would say that there is no such cohort.
var errNoBlob = errors.New("a value is missing from bucket " + BucketName)

func (bs *blobStore) get(ctx context.Context, h *head, b blob, v any) error {
	text, err := bs.text(ctx, h, b)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

func (bs *blobStore) text(ctx context.Context, h *head, b blob) (text []byte, err error) {
	for i := 0; len(text) == i*partSize; i++ {
		part, err := bs.o.Existing.Get(ctx, b.key(h, i))
		if errors.Is(err, drivers.ErrNotFound) {
			return nil, fmt.Errorf("%w: %s", errNoBlob, b.key(h, i))
		}
		if err != nil {
			return nil, err
		}
		text = append(text, part...)
	}
	return text, nil
}

// shorten replaces the text old of a blob, or returns drivers.ErrNotFound if the blob has changed. One write does that, because only the
// last member of a blob can reach beyond its first part: either that member goes, or spaces keep it in its place. dropTail must follow.
func (bs *blobStore) shorten(ctx context.Context, h *head, b blob, old []byte, v any) error {
	text, err := json.Marshal(v)
	if len(text) >= partSize {
		text = append(bytes.Repeat([]byte(" "), max(0, len(old)-len(text))), text...)
	}
	part := func(text []byte, i int) []byte {
		return text[min(i*partSize, len(text)):min((i+1)*partSize, len(text))]
	}
	for i := 0; err == nil && i*partSize <= len(text); i++ {
		if !bytes.Equal(part(old, i), part(text, i)) {
			err = bs.o.Bucket.Replace(ctx, b.key(h, i), part(old, i), part(text, i), h.ttl())
		}
	}
	return err
}

// dropTail deletes the further parts of a blob that shorten has made end in its first part.
func (bs *blobStore) dropTail(ctx context.Context, h *head, b blob, last int) error {
	first, err := bs.o.Existing.Get(ctx, b.key(h, 0))
	for i := 1; i <= last && len(first) < partSize && (err == nil || errors.Is(err, drivers.ErrNotFound)); i++ {
		err = bs.o.Bucket.Delete(ctx, b.key(h, i))
	}
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	return err
}

// drop frees a blob early. If that fails, it expires with its cohort.
func (bs *blobStore) drop(ctx context.Context, h *head, b blob, parts int) {
	for i := range parts {
		if err := bs.o.Bucket.Delete(ctx, b.key(h, i)); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			bs.o.Logger.Debug("could not delete the stored copies of members", logkey.Cohort, h.ID, logkey.Error, err)
			return
		}
	}
}

// deleteParts deletes the parts of a blob from one on. It ends at the first that is missing.
func (bs *blobStore) deleteParts(ctx context.Context, h *head, b blob, from int) error {
	for i := from; ; i++ {
		switch err := bs.o.Bucket.Delete(ctx, b.key(h, i)); {
		case errors.Is(err, drivers.ErrNotFound):
			return nil
		case err != nil:
			return err
		}
	}
}

// details returns the content of a blob by the members' numbers.
func (bs *blobStore) details(ctx context.Context, h *head, b blob) (map[int]Details, error) {
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	var list []Details
	if err := bs.get(ctx, h, b, &list); err != nil {
		return nil, err
	}
	all := make(map[int]Details, len(list))
	for _, d := range list {
		all[d.Number] = d
	}
	return all, nil
}

// dropDetails frees blobs early. If that fails, they expire with their cohort.
func (bs *blobStore) dropDetails(ctx context.Context, h *head, details []blob) {
	for _, b := range slices.Compact(slices.DeleteFunc(slices.Clone(details), func(b blob) bool { return b == 0 })) {
		if err := bs.deleteParts(ctx, h, b, 0); err != nil {
			bs.o.Logger.Debug("could not delete results that do not count", logkey.Cohort, h.ID, logkey.Error, err)
			return
		}
	}
}
