package pieces_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
)

const header = "\x00asm\x01\x00\x00\x00"

func noise(seed byte, n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func put(t testing.TB, b *shippingtest.Bucket, content []byte) string {
	t.Helper()
	c := pieces.Cut(content)
	if err := c.Put(context.Background(), b); err != nil {
		t.Fatalf("Put() of %d bytes: %v", len(content), err)
	}
	return c.ID
}

func roundTrip(t testing.TB, content []byte) {
	t.Helper()
	b := &shippingtest.Bucket{}
	got, err := pieces.Source{Own: b}.Get(context.Background(), put(t, b, content))
	if err != nil || !bytes.Equal(got, content) {
		t.Fatalf("Get() = %d bytes, %v, want the %d bytes that were put", len(got), err, len(content))
	}
	for key, value := range b.Snapshot() {
		if len(value) > 600<<10 || len(key) != 64 {
			t.Errorf("key %q has %d bytes, want a digest with a value that NATS accepts", key, len(value))
		}
	}
}

func TestContentComesBack(t *testing.T) {
	large := wasmsection.Append([]byte(header), "code", noise(1, 3<<20))
	for _, content := range [][]byte{nil, []byte("timeout = '1s'"), []byte(header), make([]byte, 2<<20), large, large[:2<<20],
		wasmsection.Append(large, "script", noise(2, 100<<10)), noise(3, 40<<20)} {
		roundTrip(t, content)
	}
}

func FuzzContentComesBack(f *testing.F) {
	f.Add([]byte(header + "\x00\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Add([]byte(header + "\x00"))
	f.Fuzz(func(t *testing.T, content []byte) { roundTrip(t, content) })
}

func TestVersionsShareTheInterpreter(t *testing.T) {
	b := &shippingtest.Bucket{}
	script := func(n int) []byte {
		return guest.JavaScript("job.js", fmt.Appendf(nil, "export default () => %q;", bytes.Repeat([]byte("v"), n)))
	}
	put(t, b, script(0))
	one := b.Size()
	for n := 1; n < 20; n++ {
		put(t, b, script(n))
	}
	if b.Size() > 2*one {
		t.Errorf("20 versions take %d bytes, want at most twice the %d of one", b.Size(), one)
	}
}

func TestAnInsertionMovesNoOtherPiece(t *testing.T) {
	b := &shippingtest.Bucket{}
	code := noise(1, 8<<20)
	put(t, b, wasmsection.Append([]byte(header), "code", code))
	one := b.Size()
	put(t, b, wasmsection.Append([]byte(header), "code", slices.Insert(code, 4<<20, 1, 2, 3)))
	if added := b.Size() - one; added > one/5 {
		t.Errorf("three more bytes took %d bytes of the store, want at most a fifth of %d", added, one)
	}
}

func TestDamageIsFoundAndRepaired(t *testing.T) {
	content, b := noise(1, 100<<10), &shippingtest.Bucket{}
	id := put(t, b, content)
	whole := b.Snapshot()
	other := &shippingtest.Bucket{}
	otherID := put(t, other, []byte("other code"))
	source := pieces.Source{Own: b, Known: &pieces.Known{InOwn: func(string) bool { return false }}}
	for key := range whole {
		for _, wrong := range [][]byte{{}, whole[key][:len(whole[key])-1], other.Snapshot()[otherID]} {
			if _, err := source.Get(t.Context(), id); err != nil { // the source then knows each piece as intact
				t.Fatal(err)
			}
			if err := b.Put(t.Context(), []byte(key), wrong, 0); err != nil {
				t.Fatal(err)
			}
			if got, err := source.Get(t.Context(), id); !errors.Is(err, pieces.ErrMissing) {
				t.Fatalf("Get() with a wrong piece = %d bytes, %v, want ErrMissing", len(got), err)
			}
			put(t, b, content)
			if !bytes.Equal(b.Snapshot()[key], whole[key]) {
				t.Fatalf("Put() has not repaired %s", key)
			}
		}
	}
}

func TestKnownPiecesAreNotReadAgain(t *testing.T) {
	content, own, shared := noise(1, 100<<10), &shippingtest.Bucket{}, &shippingtest.Bucket{}
	id := put(t, shared, content)
	source := pieces.Source{Own: own, Shared: shared, Known: &pieces.Known{InOwn: func(key string) bool { return own.Snapshot()[key] != nil }}}
	if err := source.Fetch(t.Context(), id, source.Known.InOwn); err != nil || own.Size() != shared.Size() {
		t.Fatalf("Fetch() has copied %d of %d bytes: %v", own.Size(), shared.Size(), err)
	}
	var reads atomic.Int32
	own.Hook(func(string, string) error { reads.Add(1); return nil })
	get := func() {
		reads.Store(0)
		if got, err := source.Get(t.Context(), id); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("Get() = %d bytes, %v, want the content", len(got), err)
		}
	}
	for range 3 {
		get()
	}
	if reads.Load() != 1 {
		t.Errorf("the third Get() has made %d reads, want only that of the list", reads.Load())
	}
	own.Restore(map[string][]byte{})
	if get(); own.Size() != shared.Size() {
		t.Errorf("after a loss, Get() has copied %d of %d bytes", own.Size(), shared.Size())
	}
}

func TestAPaddedPieceIsNotCopied(t *testing.T) {
	shared, own := &shippingtest.Bucket{}, &shippingtest.Bucket{}
	id := put(t, shared, noise(1, 100))
	all := shared.Snapshot()
	const skippableFrame = "\x50\x2a\x4d\x18\x00\x00\x01\x00" // of 64 KiB
	all[id] = slices.Concat(all[id], []byte(skippableFrame), make([]byte, 64<<10))
	shared.Restore(all)
	if _, err := (pieces.Source{Own: own, Shared: shared}).Get(t.Context(), id); !errors.Is(err, pieces.ErrMissing) || own.Size() != 0 {
		t.Errorf("Get() failed with %v, and copied %d bytes; want ErrMissing and none", err, own.Size())
	}
}

func TestSharedPiecesAreCopied(t *testing.T) {
	content, own, shared := noise(1, 100<<10), &shippingtest.Bucket{}, &shippingtest.Bucket{}
	id := put(t, shared, content)
	source := pieces.Source{Own: own, Shared: shared}
	away := errors.New("away")
	for _, storeAway := range []bool{false, true} {
		if storeAway {
			shared.Hook(func(string, string) error { return away })
		}
		if got, err := source.Get(t.Context(), id); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("Get() with the store away = %v: %d bytes, %v, want the content", storeAway, len(got), err)
		}
	}
	if keys, err := source.Keys(t.Context(), []string{id, id}); err != nil || len(keys) != len(own.Snapshot()) {
		t.Errorf("Keys() = %d keys, %v, want %d", len(keys), err, len(own.Snapshot()))
	}
	unknown := pieces.Cut([]byte("x")).ID
	if _, err := source.Keys(t.Context(), []string{unknown}); !errors.Is(err, away) {
		t.Errorf("Keys() of a list that cannot be read failed with %v, want %v", err, away)
	}
}

// The values are as format 1 has stored them. Never change them.
func TestFormat1(t *testing.T) {
	const id = "f78cedfd7e115248b36aafdb885ac3a9be905f203176a16e885d646142a1902a"
	values := map[string][]byte{}
	for key, text := range map[string]string{
		"f78cedfd7e115248b36aafdb885ac3a9be905f203176a16e885d646142a1902a": "" +
			"0128b52ffd000001010013699c19f10c5bba317f07e862f96d3671eccca218b2570d4182aaa6142c6215",
		"13699c19f10c5bba317f07e862f96d3671eccca218b2570d4182aaa6142c6215": "" +
			"0128b52ffd000071000074696d656f7574203d2027317327",
	} {
		values[key], _ = hex.DecodeString(text)
	}
	b := &shippingtest.Bucket{}
	b.Restore(values)
	if got, err := (pieces.Source{Own: b}).Get(t.Context(), id); err != nil || string(got) != "timeout = '1s'" {
		t.Errorf("Get() = %q, %v, want the stored sidecar", got, err)
	}
}
