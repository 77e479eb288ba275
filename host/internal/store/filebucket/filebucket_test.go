package filebucket_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

func TestBucket(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "a", "b")
	b, key := filebucket.New(dir), []byte("k")
	keys, err := b.Keys()
	if err != nil || len(keys) != 0 {
		t.Fatalf("Keys() without a directory = %q, %v, want none", keys, err)
	}
	_, getErr := b.Get(ctx, key)
	for i, step := range []struct{ got, want error }{
		{getErr, drivers.ErrNotFound},
		{b.Replace(ctx, key, []byte("1"), []byte("2"), 0), drivers.ErrNotFound},
		{b.Create(ctx, key, []byte("1"), 0), nil},
		{b.Create(ctx, key, []byte("x"), 0), drivers.ErrExists},
		{b.Replace(ctx, key, []byte("x"), []byte("y"), 0), drivers.ErrNotFound},
		{b.Replace(ctx, key, []byte("1"), []byte("2"), 0), nil},
		{b.Put(ctx, []byte("gone"), nil, 0), nil},
		{b.Delete(ctx, []byte("gone")), nil},
		{b.Delete(ctx, []byte("gone")), drivers.ErrNotFound},
		{os.WriteFile(filepath.Join(dir, ".k-half"), []byte("half"), 0o600), nil},
	} {
		if !errors.Is(step.got, step.want) {
			t.Errorf("step %d failed with %v, want %v", i, step.got, step.want)
		}
	}
	var values []string
	err = b.Each(ctx, func(_ string, value []byte) error { values = append(values, string(value)); return nil })
	if err != nil || !slices.Equal(values, []string{"2"}) {
		t.Errorf("Each() saw %q, %v, want only the value 2", values, err)
	}
	if keys, err := b.Keys(); err != nil || !slices.Equal(keys, []string{".k-half", "k"}) {
		t.Errorf("Keys() = %q, %v, want the key and the half-written file", keys, err)
	}
}
