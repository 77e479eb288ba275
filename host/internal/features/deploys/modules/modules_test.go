package modules_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
)

type site struct {
	t             *testing.T
	board, shared shippingtest.Bucket
	mu            sync.Mutex
	needed        []string
}

func (s *site) host() *modules.Store {
	return &modules.Store{Pieces: pieces.Source{Own: &shippingtest.Bucket{}, Shared: &s.shared}, Board: &s.board, Keys: seal.Keys{[]byte("key")},
		Needed: func(context.Context) ([]string, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			return slices.Clone(s.needed), nil
		}}
}

// module returns content whose first half is the same for all versions.
func module(version byte) []byte {
	b := make([]byte, 400<<10)
	rand.NewChaCha8([32]byte{}).Read(b[:len(b)/2])
	rand.NewChaCha8([32]byte{version}).Read(b[len(b)/2:])
	return b
}

// replace makes a module the only needed one, or with nil none.
func (s *site) replace(content []byte) error {
	var ids []string
	c := pieces.Cut(content)
	if content != nil {
		ids = []string{c.ID}
	}
	s.mu.Lock()
	old := s.needed
	s.mu.Unlock()
	return s.host().Change(s.t.Context(), slices.Concat(ids, old), func(ctx context.Context) error {
		if content != nil {
			if err := c.Put(ctx, &s.shared); err != nil {
				return err
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.needed = ids
		return nil
	})
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// hasOnly checks that the store has exactly the pieces of a module.
func (s *site) hasOnly(content []byte) {
	s.t.Helper()
	want := &shippingtest.Bucket{}
	s.must(pieces.Cut(content).Put(s.t.Context(), want))
	got, err := s.host().Pieces.Get(s.t.Context(), pieces.Cut(content).ID)
	if err != nil || !bytes.Equal(got, content) || s.shared.Size() != want.Size() {
		s.t.Errorf("the store has %d bytes, and reading the module gave %v; want the module's %d", s.shared.Size(), err, want.Size())
	}
}

func TestCollectKeepsSharedPieces(t *testing.T) {
	s := &site{t: t}
	s.must(s.replace(module(1)))
	s.must(s.replace(module(2)))
	s.must(s.host().Collect(t.Context()))
	s.hasOnly(module(2))
	if got := string(s.board.Snapshot()["loose"]); got != "[]" {
		t.Errorf("the loose ends are %s, want none", got)
	}
}

func TestCollectRemovesAFailedUpload(t *testing.T) {
	s := &site{t: t}
	s.must(s.replace(module(1)))
	s.shared.Limit(s.shared.Size() + 100<<10)
	if err := s.replace(module(2)); err == nil {
		t.Fatal("a change without room has succeeded")
	}
	s.must(s.host().Collect(t.Context()))
	s.hasOnly(module(1))
}

func TestHostCollectsAChangeWhoseEndTheStoreRefused(t *testing.T) {
	s := &site{t: t}
	c, host := pieces.Cut(module(1)), s.host()
	s.must(host.Change(t.Context(), []string{c.ID}, func(ctx context.Context) error {
		s.board.Hook(func(string, string) error { return errors.New("the disk is full") })
		return c.Put(ctx, &s.shared)
	}))
	s.board.Hook(nil)
	if err := host.Collect(t.Context()); err != nil || s.shared.Size() != 0 {
		t.Errorf("Collect() = %v, and left %d bytes", err, s.shared.Size())
	}
}

func TestCollectWaitsForTheChangeOfAHostThatHasDied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		c := pieces.Cut(module(1))
		s.must(s.host().Change(t.Context(), []string{c.ID}, func(ctx context.Context) error {
			s.board.Hook(func(string, string) error { return errors.New("the host has died") })
			return c.Put(ctx, &s.shared)
		}))
		s.board.Hook(nil)
		if err := s.host().Collect(t.Context()); !errors.Is(err, modules.ErrBusy) || s.shared.Size() == 0 {
			t.Fatalf("Collect() = %v, and left %d bytes; want ErrBusy and all pieces", err, s.shared.Size())
		}
		time.Sleep(11 * time.Minute)
		s.must(s.host().Collect(t.Context()))
		if s.shared.Size() != 0 {
			t.Errorf("Collect() left %d bytes, want none", s.shared.Size())
		}
	})
}

// A change must not rely on pieces that a collector is about to delete.
func TestAChangeWaitsForTheCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		s.must(s.replace(module(1)))
		s.must(s.replace(nil))
		s.shared.Hook(func(call, _ string) error {
			if call == "delete" {
				time.Sleep(time.Second)
			}
			return nil
		})
		collected := make(chan error)
		go func() { collected <- s.host().Collect(t.Context()) }()
		synctest.Wait()
		s.must(s.replace(module(2)))
		if err := <-collected; !errors.Is(err, modules.ErrBusy) {
			t.Errorf("Collect() = %v, want ErrBusy", err)
		}
		s.must(s.host().Collect(t.Context()))
		s.hasOnly(module(2))
	})
}

func TestCollectorSeesAChangeThatBeganBeforeItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		s.must(s.replace(module(1)))
		s.must(s.replace(nil))
		c, commit, changed := pieces.Cut(module(2)), make(chan struct{}), make(chan error)
		s.board.Hook(func(call, key string) error {
			if call == "put" && key == "collecting" {
				go func() {
					changed <- s.host().Change(t.Context(), []string{c.ID}, func(ctx context.Context) error {
						defer func() { <-commit }()
						return c.Put(ctx, &s.shared)
					})
				}()
				synctest.Wait()
			}
			return nil
		})
		if err := s.host().Collect(t.Context()); !errors.Is(err, modules.ErrBusy) {
			t.Errorf("Collect() = %v, want ErrBusy", err)
		}
		s.board.Hook(nil)
		s.needed = []string{c.ID}
		close(commit)
		s.must(<-changed)
		s.must(s.host().Collect(t.Context()))
		s.hasOnly(module(2))
	})
}

func TestCollectIgnoresIDsOfAnotherKey(t *testing.T) {
	s := &site{t: t}
	stranger := s.host()
	stranger.Keys = seal.Keys{[]byte("another key")}
	s.must(stranger.Change(t.Context(), []string{pieces.Cut(module(1)).ID}, func(context.Context) error { return nil }))
	s.shared.Hook(func(_, key string) error { return errors.New("asked for " + key) })
	s.must(s.host().Collect(t.Context()))
}

func TestASlowStoreLosesManyPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		large := make([]byte, 6<<20)
		rand.NewChaCha8([32]byte{}).Read(large)
		s.must(s.replace(large))
		s.must(s.replace(nil))
		s.shared.Hook(func(string, string) error { time.Sleep(300 * time.Millisecond); return nil })
		s.must(s.host().Collect(t.Context()))
		if s.shared.Size() != 0 {
			t.Errorf("Collect() left %d bytes, want none", s.shared.Size())
		}
	})
}

func TestALockThatNeverExpiresStopsNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		s.board.Restore(map[string][]byte{"collecting": []byte("1")})
		s.must(s.replace(module(1)))
	})
}
