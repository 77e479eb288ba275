// Package pieces stores modules so that what they have in common, such as an interpreter, is stored once.
//
// Content is cut into pieces, each of which is stored under its SHA-256. The list of those digests is a piece too, and its
// digest is the content's id. So a reader who trusts an id can trust the content, even if an attacker can write to the bucket.
package pieces

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/memo"
)

// MaxContent is the size of the largest content, in bytes.
const MaxContent = 256 << 20

// format is the first byte of a stored piece. The rest is one Zstandard frame.
const format = 1

// maxFraming is how much larger than its piece a value may be. Zstandard skips padding, which would fill the disks of hosts.
const maxFraming = 1 << 10

// atOnce is how many requests are in flight together.
const atOnce = 8

// ErrMissing means that no bucket has an intact copy of a piece.
var ErrMissing = errors.New("a part of it is missing or damaged")

// Content is bytes that are cut into pieces.
type Content struct {
	ID     string
	list   []byte // the digests of the pieces
	pieces [][]byte
}

// sums has the digests of recent pieces. The modules of scripts share most of theirs.
var sums memo.Sums

// Cut cuts bytes into pieces. The result refers to the bytes.
func Cut(content []byte) Content {
	c := Content{pieces: cut(content)}
	for _, piece := range c.pieces {
		sum := sums.Of(piece)
		c.list = append(c.list, sum[:]...)
	}
	c.ID = keyOf(c.list)
	return c
}

func keyOf(piece []byte) string {
	sum := sha256.Sum256(piece)
	return hex.EncodeToString(sum[:])
}

func keysIn(list []byte) (keys []string) {
	for sum := range slices.Chunk(list, sha256.Size) {
		keys = append(keys, hex.EncodeToString(sum))
	}
	return keys
}

// Put stores the pieces that the bucket lacks, and replaces damaged ones. The list goes first, so that Keys finds the pieces of
// a Put that was cut off.
func (c Content) Put(ctx context.Context, b drivers.Bucket) error { return c.PutBeside(ctx, b, nil) }

// Keys returns the keys of the content's pieces.
func (c Content) Keys() []string { return keysIn(c.list) }

// PutBeside is Put for a bucket that is known to have intact pieces under some keys. It does not read these.
func (c Content) PutBeside(ctx context.Context, b drivers.Bucket, intact []string) error {
	z, err := newCodec()
	if err != nil {
		return err
	}
	defer z.close()
	if err := z.put(ctx, b, c.ID, c.list); err != nil {
		return err
	}
	writes, ctx := errgroup.WithContext(ctx)
	writes.SetLimit(atOnce)
	seen := map[string]bool{}
	for _, key := range intact {
		seen[key] = true
	}
	for i, key := range keysIn(c.list) {
		if !seen[key] && ctx.Err() == nil {
			seen[key] = true
			writes.Go(func() error { return z.put(ctx, b, key, c.pieces[i]) })
		}
	}
	if ctx.Err() != nil {
		writes.Go(ctx.Err)
	}
	return writes.Wait()
}

// Source is where content is read. Pieces that Own lacks are read from Shared, and copied to Own. Shared may be nil.
type Source struct {
	Own, Shared drivers.Bucket
	Known       *Known // may be nil
}

// Get returns the content with an id.
func (s Source) Get(ctx context.Context, id string) ([]byte, error) {
	z, err := newCodec()
	if err != nil {
		return nil, err
	}
	defer z.close()
	list, err := s.piece(ctx, z, id)
	if err != nil {
		return nil, err
	}
	all, err := s.pieces(ctx, z, keysIn(list))
	return bytes.Join(all, nil), err
}

// Fetch copies the pieces of a content to Own, without reading the ones for which isThere reports true.
func (s Source) Fetch(ctx context.Context, id string, isThere func(key string) bool) error {
	z, err := newCodec()
	if err != nil {
		return err
	}
	defer z.close()
	list, err := s.piece(ctx, z, id)
	if err == nil {
		_, err = s.pieces(ctx, z, slices.DeleteFunc(keysIn(list), isThere))
	}
	return err
}

func (s Source) pieces(ctx context.Context, z *codec, keys []string) ([][]byte, error) {
	all := make([][]byte, len(keys))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(atOnce)
	for i, key := range keys {
		if all[i] = s.Known.piece(key); all[i] != nil {
			continue
		}
		reads.Go(func() (err error) {
			if err = ctx.Err(); err == nil {
				all[i], err = s.piece(ctx, z, key)
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return all, nil
}

// Keys returns the keys that the contents with these ids have in a bucket. For a content whose list is lost, that is only its id.
func (s Source) Keys(ctx context.Context, ids []string) (map[string]bool, error) {
	z, err := newCodec()
	if err != nil {
		return nil, err
	}
	defer z.close()
	keys := map[string]bool{}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		list, err := s.piece(ctx, z, id)
		if err != nil && !errors.Is(err, ErrMissing) {
			return nil, err
		}
		keys[id] = true
		for _, key := range keysIn(list) {
			keys[key] = true
		}
	}
	return keys, nil
}

// Stored returns the keys of all pieces in a bucket. The error is drivers.ErrUnsupported if the bucket cannot list them.
func Stored(ctx context.Context, b drivers.Bucket) (map[string]bool, error) {
	lister, ok := b.(drivers.KeyLister)
	if !ok {
		return nil, drivers.ErrUnsupported
	}
	all := map[string]bool{}
	for after := ""; ; {
		keys, next, err := lister.ListKeys(ctx, nil, after, 0)
		for _, key := range keys {
			all[string(key)] = true
		}
		if err != nil || next == "" {
			return all, err
		}
		after = next
	}
}

func (s Source) piece(ctx context.Context, z *codec, key string) ([]byte, error) {
	piece, _, err := z.get(ctx, s.Own, key, s.Known)
	if !errors.Is(err, ErrMissing) || s.Shared == nil {
		return piece, err
	}
	piece, value, err := z.get(ctx, s.Shared, key, nil)
	if err != nil {
		return nil, err
	}
	return piece, s.Own.Put(ctx, []byte(key), value, 0)
}

// codec compresses pieces. Each call of the package has its own, because an encoder holds megabytes, and is rarely needed.
type codec struct {
	decoder *zstd.Decoder
	encoder func() (*zstd.Encoder, error)
}

func newCodec() (*codec, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(2*maxPiece), zstd.WithDecoderConcurrency(2))
	encoder := sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2),
			zstd.WithWindowSize(maxPiece), zstd.WithEncoderCRC(false), zstd.WithZeroFrames(true))
	})
	return &codec{decoder, encoder}, err
}

func (z *codec) close() { z.decoder.Close() }

// get returns a piece, and the value that it is stored as. known may be nil.
func (z *codec) get(ctx context.Context, b drivers.Bucket, key string, known *Known) (piece, value []byte, err error) {
	value, err = b.Get(ctx, []byte(key))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return nil, nil, err
	}
	if len(value) > 0 && value[0] == format {
		piece, err = z.decoder.DecodeAll(value[1:], nil)
		if err == nil && len(value) <= len(piece)+maxFraming && known.prove(key, piece, value) {
			return piece, value, nil
		}
	}
	return nil, nil, fmt.Errorf("%w (%.12s)", ErrMissing, key)
}

func (z *codec) put(ctx context.Context, b drivers.Bucket, key string, piece []byte) error {
	if _, _, err := z.get(ctx, b, key, nil); !errors.Is(err, ErrMissing) {
		return err
	}
	encoder, err := z.encoder()
	if err != nil {
		return err
	}
	return b.Put(ctx, []byte(key), encoder.EncodeAll(piece, []byte{format}), 0)
}
