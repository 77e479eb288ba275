package operate

import (
	"errors"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

func TestGoneLettersDoNotEndAll(t *testing.T) {
	entries := []drivers.DeadLetter{{Entry: "1"}, {Entry: "gone"}, {Entry: "3"}}
	change := func(l drivers.DeadLetter) error {
		if l.Entry == "gone" {
			return drivers.ErrNotFound
		}
		return nil
	}
	for _, all := range []bool{true, false} {
		var done []string
		n, err := changeAll(entries, all, change, func(_ int, l drivers.DeadLetter) error { done = append(done, l.Entry); return nil })
		switch {
		case all && (err != nil || n != 2 || !slices.Equal(done, []string{"1", "3"})):
			t.Errorf("all: %d, %q, %v", n, done, err)
		case !all && (!errors.Is(err, drivers.ErrNotFound) || n != 1):
			t.Errorf("by name: %d, %q, %v", n, done, err)
		}
	}
}
