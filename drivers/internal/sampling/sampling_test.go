package sampling_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/sampling"
)

// letter is only an entry.
type letter string

func (l letter) Contents() drivers.DeadLetter {
	return drivers.DeadLetter{Entry: string(l), ID: "id" + string(l)}
}
func (l letter) Whole() (letter, error) { return l, nil }

// broker hands out its letters ten at a time, the newest first.
type broker struct {
	mu    sync.Mutex
	ready []letter
	taken int
	stale bool
}

func (b *broker) Next(context.Context) ([]letter, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	from := max(0, len(b.ready)-10)
	ls := slices.Clone(b.ready[from:])
	b.ready = b.ready[:from]
	b.taken += len(ls)
	return ls, nil
}

func (b *broker) Valid() bool                          { return !b.stale }
func (b *broker) Delete(context.Context, letter) error { return nil }

func (b *broker) PutBack(_ context.Context, ls []letter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ready = append(b.ready, ls...)
}

func (b *broker) visible() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.ready)
}

func entry(i int) string { return fmt.Sprintf("%05d", i) }

func open(n int) (*broker, *sampling.Letters[letter]) {
	b := &broker{}
	for i := range n {
		b.ready = append(b.ready, letter(entry(i)))
	}
	return b, sampling.New(drivers.QueueOptions{}, slog.Default(),
		func(context.Context, *sampling.Spool) (sampling.Reading[letter], error) { return b, nil })
}

func drop(t *testing.T, s *sampling.Letters[letter], entries ...int) {
	t.Helper()
	for _, i := range entries {
		if err := s.Remove(t.Context(), entry(i), func(letter) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
}

// A command lists all letters in pages, then gets and removes each. It reads the queue five times, whatever its size.
func TestCommandsTakeLinearTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 10_000
		b, s := open(n)
		listed := 0
		for after := ""; ; after = entry(listed - 1) {
			page, err := s.List(t.Context(), after, 25)
			if err != nil {
				t.Fatal(err)
			}
			if len(page) == 0 {
				break
			}
			if page[0].Entry != entry(listed) {
				t.Fatalf("after %q comes %q", after, page[0].Entry)
			}
			listed += len(page)
		}
		for i := range n {
			if _, err := s.Get(t.Context(), entry(i)); err != nil {
				t.Fatal(err)
			}
			drop(t, s, i)
		}
		if listed != n || b.taken > 5*n {
			t.Errorf("listed %d of %d letters, and took %d", listed, n, b.taken)
		}
	})
}

func TestLettersGoBack(t *testing.T) {
	refused := errors.New("refused")
	for name, end := range map[string]func(*testing.T, *sampling.Letters[letter]) error{
		"pause": func(*testing.T, *sampling.Letters[letter]) error {
			time.Sleep(2 * time.Second)
			return nil
		},
		"close": func(t *testing.T, s *sampling.Letters[letter]) error { return s.Close(t.Context()) },
		"list": func(t *testing.T, s *sampling.Letters[letter]) error {
			_, err := s.List(t.Context(), "", 1)
			return err
		},
		"failure": func(t *testing.T, s *sampling.Letters[letter]) error {
			if err := s.Remove(t.Context(), entry(2), func(letter) error { return refused }); !errors.Is(err, refused) {
				return fmt.Errorf("got %v, want the refusal", err)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, s := open(30)
				if drop(t, s, 0); b.visible() != 29 {
					t.Errorf("%d letters are visible after a single removal", b.visible())
				}
				if drop(t, s, 1); b.visible() != 0 {
					t.Errorf("%d letters are visible between removals", b.visible())
				}
				if err := end(t, s); err != nil || b.visible() != 28 {
					t.Errorf("%d letters are visible at the end, %v", b.visible(), err)
				}
			})
		})
	}
}

// Another host may remove a letter that this one has listed, or whose lease has ended.
func TestNothingStaleIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, s := open(5)
		if _, err := s.List(t.Context(), "", 5); err != nil {
			t.Fatal(err)
		}
		b.ready = b.ready[:4]
		if _, err := s.Get(t.Context(), entry(4)); !errors.Is(err, drivers.ErrNotFound) {
			t.Errorf("get a letter that is gone: %v", err)
		}
		drop(t, s, 0, 1)
		before := b.taken
		b.stale = true
		if drop(t, s, 2); b.taken == before {
			t.Error("removed a letter of a reading that was not valid")
		}
		if page, err := s.List(t.Context(), entry(0), 5); err != nil || len(page) != 1 || page[0].Entry != entry(3) {
			t.Errorf("after the removals: %+v, %v", page, err)
		}
	})
}
