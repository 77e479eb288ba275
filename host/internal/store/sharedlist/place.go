package sharedlist

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"

	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Place is where a broker keeps a list.
type Place interface {
	// Read returns the list with a version, or ErrSame if it still has the version known. A nil version equals none.
	Read(ctx context.Context, known []byte) (text, version []byte, err error)
	// Change replaces the list with what edit makes of it. edit may be called several times.
	Change(ctx context.Context, edit func(text []byte) ([]byte, error)) error
}

// ErrSame means that a list has not changed.
var ErrSame = errors.New("the list has not changed")

// Keyed is the Place of a list that has a key of its own. A second key changes after each change of the list, so that hosts need not read
// all of it to find out.
type Keyed struct {
	Key string
	// Existing reads the same bucket without creating it.
	Bucket, Existing cas.ReadBucket
}

// VersionKey returns the second key of a list.
func VersionKey(key string) string { return key + ".version" }

// Read implements Place.
func (k Keyed) Read(ctx context.Context, known []byte) (text, version []byte, err error) {
	if version, err = cas.Read(ctx, k.Existing, []byte(VersionKey(k.Key))); err != nil {
		return nil, nil, err
	}
	if known != nil && bytes.Equal(version, known) {
		return nil, nil, ErrSame
	}
	if version != nil {
		text, err = cas.Read(ctx, k.Existing, []byte(k.Key))
	}
	return text, append([]byte{}, version...), err
}

// Change implements Place.
func (k Keyed) Change(ctx context.Context, edit func([]byte) ([]byte, error)) error {
	var text []byte
	err := cas.Retry(cas.Jitter(ctx), func() error {
		old, err := cas.Read(ctx, k.Bucket, []byte(k.Key))
		if err != nil {
			return err
		}
		if text, err = edit(old); err != nil || bytes.Equal(text, old) {
			return err
		}
		return cas.Swap(ctx, k.Bucket, []byte(k.Key), old, text, 0)
	})
	if err != nil || text == nil {
		return err
	}
	// Also if nothing has changed, because an earlier try may have ended between the two writes.
	return k.Bucket.Put(ctx, []byte(VersionKey(k.Key)), []byte(rand.Text()), 0)
}
