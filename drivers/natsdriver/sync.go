package natsdriver

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
)

// Disk is the disk of an embedded server. Each sync returns when the changes so far are on it, and may be called concurrently.
type Disk interface {
	// SyncMessages covers the messages that were stored in a stream or removed from it.
	SyncMessages(ctx context.Context, stream string) error
	// SyncDeletion is SyncMessages after a deletion, of which the server's files may have no trace yet.
	SyncDeletion(ctx context.Context, d Deletion) error
	// Deletions returns the deletions that a crash may have undone. Open repeats them.
	Deletions() []Deletion
	// SyncSettings also covers the settings of the stream and of its consumers, and the deletion of the stream.
	SyncSettings(ctx context.Context, stream string) error
	// SyncPromotion covers a delay that was just ended early. Only the position of the stream's consumer has that change.
	SyncPromotion(ctx context.Context, stream string) error
}

// Deletion removes a message from a stream. With a subject, it also removes the earlier messages of that subject.
type Deletion struct {
	Stream  string
	Subject string `json:",omitempty"`
	Seq     uint64
}

// An embedded server answers before a write is on its disk, so the driver then waits for Options.Disk. Each stream has its own files,
// so a power cut can keep a later write and lose an earlier one. These rules keep the order where it matters:
//
//   - A write is confirmed when it is on the disk. With Options.LazyWrites it is confirmed at once, and synced before the next message
//     ends, because it may be what replaces that message.
//   - A message runs when it is on the disk, unless writes are lazy. Otherwise it could replace another one and then vanish, and a later
//     message would get its sequence.
//   - The end of a message is not synced, because it is harmless to repeat. But it is synced before anything is deleted, because a
//     message that comes again needs its journal and its signals.

// unsynced is a set of streams with changes that may not be on the disk. Its methods may be called concurrently.
type unsynced struct {
	mu      sync.Mutex
	streams map[string]uint64 // the number of the last change
	changes uint64
}

func (u *unsynced) add(stream string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.streams == nil {
		u.streams = map[string]uint64{}
	}
	u.changes++
	u.streams[stream] = u.changes
}

// flush syncs the streams of a set. A stream stays in the set until then, so that a concurrent call waits for it too.
func (d *Driver) flush(ctx context.Context, u *unsynced) error {
	u.mu.Lock()
	changes := maps.Clone(u.streams)
	u.mu.Unlock()
	if len(changes) == 0 {
		return nil
	}
	streams := slices.Collect(maps.Keys(changes))
	if err := inParallel(len(streams), func(i int) error { return d.o.Disk.SyncMessages(ctx, streams[i]) }); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.streams, func(stream string, last uint64) bool { return changes[stream] == last })
	return nil
}

// afterWrite returns when a write may be confirmed. isNewWork is true for new messages, which replace nothing.
func (d *Driver) afterWrite(ctx context.Context, stream string, isNewWork bool) error {
	switch {
	case d.o.Disk == nil:
	case !d.o.LazyWrites:
		return d.o.Disk.SyncMessages(ctx, stream)
	case !isNewWork:
		d.lazyWrites.add(stream)
	}
	return nil
}

// beforeRun waits until a message is on the disk. After an error the message runs all the same, because that may be what makes room.
func (sc *scope) beforeRun(ctx context.Context, seq uint64) {
	inc := sc.inc.Load()
	if sc.d.o.Disk == nil || sc.d.o.LazyWrites || seq <= inc.onDisk.Load() {
		return
	}
	s, err := sc.d.stream(ctx, sc.n.stream)
	if err == nil {
		err = sc.d.o.Disk.SyncMessages(ctx, sc.n.stream)
	}
	if err != nil {
		sc.log.Debug("messages run before they are on the disk", slog.Any("error", err))
		return
	}
	inc.onDisk.Store(s.CachedInfo().State.LastSeq)
}

// endMessages calls end, which acknowledges or deletes finished messages of a stream.
func (d *Driver) endMessages(ctx context.Context, stream string, end func() error) error {
	if d.o.Disk == nil {
		return end()
	}
	if err := d.flush(ctx, &d.lazyWrites); err != nil {
		return err
	}
	defer d.lazyEnds.add(stream)
	return end()
}

// deleteSynced calls remove, and returns when that deletion is on the disk. One without a sequence is never repeated.
func (d *Driver) deleteSynced(ctx context.Context, what Deletion, remove func() error) error {
	if d.o.Disk == nil {
		return remove()
	}
	for _, earlier := range []*unsynced{&d.lazyWrites, &d.lazyEnds} {
		if err := d.flush(ctx, earlier); err != nil {
			return err
		}
	}
	if err := remove(); err != nil {
		return err
	}
	if what.Seq == 0 {
		return d.o.Disk.SyncMessages(ctx, what.Stream)
	}
	return d.o.Disk.SyncDeletion(ctx, what)
}

// repeatDeletions deletes what a crash has brought back.
func (d *Driver) repeatDeletions(ctx context.Context) error {
	if d.o.Disk == nil {
		return nil
	}
	all := d.o.Disk.Deletions()
	return inParallel(len(all), func(i int) (err error) {
		if what := all[i]; what.Subject == "" {
			err = d.deleteUnsynced(ctx, what.Stream, what.Seq)
		} else {
			_, err = d.purgeUnsynced(ctx, what.Stream, what.Subject, what.Seq)
		}
		if _, refused := errors.AsType[*apiError](err); refused { // the stream or that part of it is gone
			return nil
		}
		return wrap(err, "repeat a deletion in stream "+all[i].Stream)
	})
}

// afterSettings returns when the settings of a stream and of its consumers are on the disk, or its deletion.
func (d *Driver) afterSettings(ctx context.Context, stream string) error {
	if d.o.Disk == nil {
		return nil
	}
	return d.o.Disk.SyncSettings(ctx, stream)
}

// afterPromotion returns when the end of a message's delay is on the disk.
func (d *Driver) afterPromotion(ctx context.Context, stream string) error {
	if d.o.Disk == nil {
		return nil
	}
	return d.o.Disk.SyncPromotion(ctx, stream)
}

func (d *Driver) updateStream(ctx context.Context, c jetstream.StreamConfig) (jetstream.Stream, error) {
	s, err := d.js.UpdateStream(ctx, c)
	if err != nil {
		return nil, err
	}
	return s, d.afterSettings(ctx, c.Name)
}

func (d *Driver) deleteStream(ctx context.Context, name string) error {
	if err := d.js.DeleteStream(ctx, name); err != nil {
		return err
	}
	return d.afterSettings(ctx, name)
}
