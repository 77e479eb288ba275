package embeddeddriver

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"
)

// The server has one limit for all writes, and fixes it at its start. A backlog that reached it would also stop the
// writes that a host needs to work the backlog off. So the driver itself refuses new messages, by what is free now.

const (
	// New messages leave one keptShare of the disk free, at most maxKept. The server needs a few blocks of 8 MiB to
	// reclaim the space of finished messages.
	keptShare = 8
	maxKept   = 64 << 20
	// measureEvery is how long a measurement of the disk is used.
	measureEvery = 100 * time.Millisecond
	// storeCost is about what the store adds to a message.
	storeCost = 128
	// endless is more bytes than any disk has.
	endless = 1 << 60
)

// disk is the disk of a store.
type disk struct {
	dir string

	mu          sync.Mutex
	space       func(dir string) (free, total int64, err error)
	measured    time.Time
	free, total int64
	// The bytes admitted since the last measurement, and just before it. They may not be on the disk yet.
	since, before int64
}

func kept(total int64) int64 { return min(total/keptShare, maxKept) }

// measure updates free and total if they are old; k.mu is locked. A disk that tells nothing counts as endless.
func (k *disk) measure() {
	age := time.Since(k.measured)
	if age < measureEvery {
		return
	}
	k.measured, k.before, k.since = time.Now(), k.since, 0
	if age > 2*measureEvery {
		k.before = 0
	}
	var err error
	if k.free, k.total, err = k.space(k.dir); err != nil || k.total == 0 {
		k.free, k.total = endless, endless
	}
}

// admit refuses a message that would leave too little of the disk. One that continues the work of another may take
// half of what is kept.
func (k *disk) admit(bytes int, continues bool) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.measure()
	keep, size := kept(k.total), int64(bytes)+storeCost
	if continues {
		keep /= 2
	}
	if left := k.free - k.before - k.since; left-size < keep {
		return fmt.Errorf("the disk of %s is full: %.1f MiB are free, and the broker keeps %.1f MiB to work off "+
			"the messages that it has", k.dir, float64(max(0, left))/(1<<20), float64(keep)/(1<<20))
	}
	k.since += size
	return nil
}

// room implements natsdriver.Options.Space. It measures each time, because admit has not counted the caller's earlier writes.
func (k *disk) room() (free, capacity int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	free, total, err := k.space(k.dir)
	if err != nil || total == 0 { // as in measure
		return endless, endless
	}
	return free - kept(total), total
}

// serverLimit returns the server's own limit for the store. After an error it is 0, the server's default. A node of a
// cluster needs a real one, because it also stores what other hosts have admitted.
func (k *disk) serverLimit(clustered bool) (int64, error) {
	k.mu.Lock()
	free, total, err := k.space(k.dir)
	k.mu.Unlock()
	switch {
	case err != nil:
		return 0, err
	case !clustered || total == 0:
		return endless, nil
	}
	limit := max(1, free-kept(total)/4)
	err = filepath.WalkDir(k.dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			limit += info.Size()
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("measure the store: %w", err)
	}
	return limit, nil
}

// writable reports whether the disk has enough room to start a server on it.
func (k *disk) writable() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.measure()
	return k.free >= kept(k.total)/4
}
