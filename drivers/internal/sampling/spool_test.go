package sampling_test

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/sampling"
)

// stored is a letter whose payload is its entry twice.
type stored struct {
	entry   string
	body    []byte
	spooled sampling.Spooled
}

func (l stored) Contents() drivers.DeadLetter {
	return drivers.DeadLetter{Entry: l.entry, Payload: l.body}
}

func (l stored) Whole() (_ stored, err error) {
	if l.spooled != nil {
		l.body, err = l.spooled()
	}
	return l, err
}

// once is a reading that has all its letters from the start.
type once struct{ left []stored }

func (r *once) Next(context.Context) (ls []stored, err error) {
	ls, r.left = r.left, nil
	return ls, nil
}

func (r *once) Valid() bool                          { return true }
func (r *once) Delete(context.Context, stored) error { return nil }
func (r *once) PutBack(context.Context, []stored)    {}

func TestSpool(t *testing.T) {
	for name, c := range map[string]struct {
		dir     string
		spooled int
	}{"on the disk": {t.TempDir(), 3}, "without a disk": {filepath.Join(t.TempDir(), "missing"), 0}} {
		t.Run(name, func(t *testing.T) {
			var spooled []sampling.Spooled
			s := sampling.New(drivers.QueueOptions{FetchBytes: 4, TempDir: c.dir}, slog.New(slog.DiscardHandler),
				func(_ context.Context, spool *sampling.Spool) (sampling.Reading[stored], error) {
					r := &once{}
					for _, e := range []string{"a", "b", "b", "c", "d"} {
						l := stored{entry: e, body: []byte(e + e)}
						if l.spooled = spool.Put(l.body); l.spooled != nil {
							l.body = nil
							spooled = append(spooled, l.spooled)
						}
						r.left = append(r.left, l)
					}
					return r, nil
				})
			page, err := s.List(t.Context(), "", 100)
			var got []string
			for _, l := range page {
				got = append(got, string(l.Payload))
			}
			if want := []string{"aa", "bb", "bb"}; err != nil || !slices.Equal(got, want) || len(spooled) != c.spooled {
				t.Errorf("List() = %q, %v with %d spooled bodies; want %q with %d", got, err, len(spooled), want, c.spooled)
			}
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, read := range spooled {
				if _, err := read(); err == nil {
					t.Error("the file is still open after Close")
				}
			}
		})
	}
}

func TestInPartsGoesOnAfterALostBody(t *testing.T) {
	lost := errors.New("lost")
	ls := []stored{{entry: "a", body: []byte("aa")}, {entry: "b", spooled: func() ([]byte, error) { return nil, lost }},
		{entry: "c", spooled: func() ([]byte, error) { return []byte("cc"), nil }}, {entry: "d", body: []byte("dd")}}
	got := ""
	err := sampling.InParts(drivers.QueueOptions{FetchBytes: 4}, ls, func(part []stored) error {
		for _, l := range part {
			got += string(l.body)
		}
		got += "."
		return nil
	})
	if want := "aacc.dd."; got != want || !errors.Is(err, lost) {
		t.Errorf("InParts() made %q and returned %v, want %q and the error of the body", got, err, want)
	}
}
