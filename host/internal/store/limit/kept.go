package limit

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/base/synced"
)

// kept is a bucket in memory whose rates outlive the host. No start waits for the disk: the limiter's Run writes the file
// in the background, and once more at its end. Slots are not kept, because their runs end with the host.
type kept struct {
	*memory
	file    string
	log     *slog.Logger
	changed chan struct{} // has an entry while the file lacks a change
}

// keptRates is the content of the file.
type keptRates struct {
	Format int        `json:"format"`
	Rates  []keptRate `json:"rates"`
	Saved  time.Time  `json:"saved,omitzero"` // older hosts leave it out
}

type keptRate struct {
	Group []byte `json:"group"` // a producer chooses a part of it, so it need not be UTF-8
	Due   int64  `json:"due"`   // Unix ns
}

const (
	keptFormat = 1
	// minKept is the shortest life of an entry that is worth a write. It stands for a start every second.
	minKept = 2 * time.Second
	// The pause after a write is saveEvery, or saveShare times as long as the write took if that is more.
	saveEvery = time.Second
	saveShare = 20
)

// AloneWithFile is like Alone, but rates that are slower than one start a second survive a restart. A file that cannot be
// read is logged, and its rates begin again.
func AloneWithFile(file string, log *slog.Logger) Bucket {
	k := &kept{memory: &memory{values: map[string]remembered{}}, file: file, log: log, changed: make(chan struct{}, 1)}
	err := k.load()
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return k
	}
	log.Warn("could not read the rates of limits, so each group may start one run too early", "path", file, logkey.Error, err)
	var newer *stored.NewerError
	if errors.As(err, &newer) { // it must not be overwritten
		return k.memory
	}
	return k
}

func (k *kept) load() error {
	text, err := os.ReadFile(k.file)
	if err != nil {
		return err
	}
	if err := stored.Check(k.file, text, keptFormat); err != nil {
		return err
	}
	var all keptRates
	if err := json.Unmarshal(text, &all); err != nil {
		return err
	}
	now := time.Now()
	setBack := all.Saved.Sub(clock.Latest(all.Saved, now)) // a group must not wait that much longer
	for _, r := range all.Rates {
		due := time.Unix(0, r.Due).Add(-setBack)
		k.values[string(r.Group)] = remembered{strconv.AppendInt(nil, due.UnixNano(), 10), now.Add(due.Sub(now) + time.Second)}
	}
	return nil
}

func (k *kept) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	defer k.note(value, ttl)
	return k.memory.Create(ctx, key, value, ttl)
}

func (k *kept) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	defer k.note(value, ttl)
	return k.memory.Replace(ctx, key, old, value, ttl)
}

// note asks for a write if a value is that of a slow rate.
func (k *kept) note(value []byte, ttl time.Duration) {
	if ttl > minKept && dueOf(value) > 0 {
		k.want()
	}
}

func (k *kept) want() { chans.Ring(k.changed) }

// dueOf returns the time in the entry of a rate, and 0 for other entries.
func dueOf(value []byte) int64 {
	if len(value) == 0 || value[0] == '{' { // slots are frequent, and an error would cost an allocation
		return 0
	}
	due, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return 0
	}
	return due
}

// run writes the file after changes, until ctx ends.
func (k *kept) run(ctx context.Context) {
	failing := false
	for {
		select {
		case <-k.changed:
		case <-ctx.Done():
			if len(k.changed) == 0 {
				return
			}
		}
		last, began := ctx.Err() != nil, time.Now()
		err := k.save()
		if err != nil {
			k.want()
		}
		if err != nil && (!failing || last) {
			k.log.Warn("could not store the rates of limits; after a restart, each group may start one run too early",
				"path", k.file, logkey.Error, err)
		}
		if failing = err != nil; last {
			return
		}
		clock.Sleep(ctx, max(saveEvery, saveShare*time.Since(began)))
	}
}

func (k *kept) save() error {
	all := keptRates{Format: keptFormat, Saved: time.Now().UTC()}
	k.mu.Lock()
	for group, r := range k.values {
		// The entry expires by the monotonic clock. So it is the earlier time if the wall clock was set back.
		if due := min(dueOf(r.value), clock.Rebased(r.expires).UnixNano()); due > all.Saved.UnixNano() {
			all.Rates = append(all.Rates, keptRate{[]byte(group), due})
		}
	}
	k.mu.Unlock()
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return synced.WriteFile(k.file, text, 0o600)
}
