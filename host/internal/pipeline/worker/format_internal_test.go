package worker

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// storedPauses is format 1. A change that makes the test fail needs a new format (docs/reference/compatibility.md).
const storedPauses = `[
  {
    "queue": "q",
    "job": "job",
    "since": "2026-01-01T00:00:00Z",
    "until": "2226-01-01T00:00:00Z",
    "here": true
  }
]
`

func TestStoredPauses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pauses.json")
	open := func(text string) (*Pauses, error) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return OpenPauses(file)
	}
	p, err := open(storedPauses)
	if err != nil {
		t.Fatal(err)
	}
	since := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	want := Pause{Queue: "q", Job: "job", Since: since, Until: since.AddDate(200, 0, 0), Here: true}
	if got := p.Of("q"); !slices.Equal(got, []Pause{want}) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if err := p.Set(want); err != nil {
		t.Fatal(err)
	}
	if written, err := os.ReadFile(file); err != nil || string(written) != storedPauses {
		t.Errorf("the host writes %s, %v", written, err)
	}

	var newer *stored.NewerError
	if _, err := open(`{"format":2}`); !errors.As(err, &newer) {
		t.Errorf("a newer file: %v", err)
	}
}
