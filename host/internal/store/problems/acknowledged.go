package problems

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/synced"
)

// Acknowledgement says that an operator knows of a Past problem of one host, up to a time.
type Acknowledgement struct {
	ID     string    `json:"id"`
	Worker string    `json:"worker"`
	Last   time.Time `json:"last"` // Problem.Last, so it is by the clock of that host
}

// AcknowledgedFile is the file of Acknowledged in the data directory.
const AcknowledgedFile = "acknowledged.json"

const (
	// keepAcknowledged is longer than any problem stays after it has last happened.
	keepAcknowledged = 8 * 24 * time.Hour
	maxAcknowledged  = 1000
)

// Acknowledged has the acknowledgements that a host knows. They need no store: hosts tell each other, also with their problems, and each
// keeps them on its disk. Its methods may be called concurrently.
type Acknowledged struct {
	file string
	mu   sync.Mutex
	all  []Acknowledgement // the newest first
}

// ReadAcknowledged returns a usable list also with an error.
func ReadAcknowledged(file string) (*Acknowledged, error) {
	a := &Acknowledged{file: file}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &a.all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return a, fmt.Errorf("%s: %w", file, err)
	}
	return a, nil
}

// All returns the list, which the caller must not change.
func (a *Acknowledged) All() []Acknowledgement {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.all
}

// Add takes acknowledgements. After an error, they count until the process ends.
func (a *Acknowledged) Add(more ...Acknowledgement) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	outdated := func(old Acknowledgement) bool { // one from a fast clock would always count as the latest
		return clock.InFuture(old.Last, time.Now()) &&
			slices.ContainsFunc(more, func(one Acknowledgement) bool { return one.ID == old.ID && one.Worker == old.Worker })
	}
	all := slices.SortedFunc(slices.Values(slices.Concat(slices.DeleteFunc(slices.Clone(a.all), outdated), more)), func(x, y Acknowledgement) int {
		return cmp.Or(y.Last.Compare(x.Last), cmp.Compare(x.ID, y.ID), cmp.Compare(x.Worker, y.Worker))
	})
	seen := map[[2]string]bool{}
	all = slices.DeleteFunc(all, func(one Acknowledgement) bool {
		key := [2]string{one.ID, one.Worker}
		older := seen[key]
		seen[key] = true
		return older || time.Since(one.Last) > keepAcknowledged
	})
	all = all[:min(len(all), maxAcknowledged)]
	if slices.EqualFunc(all, a.all, func(x, y Acknowledgement) bool { return x.ID == y.ID && x.Worker == y.Worker && x.Last.Equal(y.Last) }) {
		return nil
	}
	a.all = all
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return synced.WriteFile(a.file, text, 0o600)
}

// Covers reports whether a problem of one host has not happened again since it was acknowledged. The clocks of hosts differ, so the
// time of another host counts only if it is the same, as for a restore that a later host also reports.
func (a *Acknowledged) Covers(p Problem) bool {
	return p.Past && slices.ContainsFunc(a.All(), func(one Acknowledgement) bool {
		earlier := p.Last.Before(one.Last) && !clock.InFuture(one.Last, time.Now())
		return one.ID == p.ID && (p.Last.Equal(one.Last) || earlier && slices.Contains(p.Workers, one.Worker))
	})
}
