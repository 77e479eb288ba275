package embeddeddriver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// The server writes nothing when it deletes the last message of a block, because it means to delete the block. But it keeps a block
// that has the deletions of earlier ones, until its periodic sync compacts it. So the shadow lists the latest deletions, and the driver
// repeats them after a crash. A compaction also drops the deletions before the stream's first message, although the first block may
// still have those messages. So the description notes that sequence.
const (
	// deletionsFile has a natsdriver.Deletion as JSON on each line.
	deletionsFile = "deletions"
	// compactionLag is how long the server may need for that, beyond the interval of its sync.
	compactionLag = 5 * time.Second
	maxDeletions  = 10_000
)

type deletion struct {
	natsdriver.Deletion
	until time.Time // when the blocks have it
}

// beginning is the first sequence of a stream at a time.
type beginning struct {
	seq         uint64
	created, at time.Time
}

// beginnings returns that of each stream. It returns none while the server restarts.
func beginnings(s *server.Server) map[string]beginning {
	all, now := map[string]beginning{}, time.Now()
	if account, err := s.JszAccount(&server.JSzOptions{Account: hostAccount, Streams: true}); err == nil {
		for _, stream := range account.Streams {
			all[stream.Name] = beginning{stream.State.FirstSeq, stream.Created, now}
		}
	}
	return all
}

// SyncDeletion implements natsdriver.Disk.
func (sh *shadow) SyncDeletion(ctx context.Context, d natsdriver.Deletion) error {
	return sh.sync(ctx, d.Stream, func(_ *shadowStream, r *round) {
		r.deletions = append(r.deletions, deletion{d, time.Now().Add(sh.every + compactionLag)})
	})
}

// Deletions implements natsdriver.Disk.
func (sh *shadow) Deletions() []natsdriver.Deletion { return sh.unfinished }

// loadDeletions returns the deletions on the disk. It skips a line that a power cut has torn.
func (s *shadowStream) loadDeletions() (all []natsdriver.Deletion, err error) {
	text, err := readIfThere(filepath.Join(s.dir, deletionsFile))
	for line := range bytes.Lines(text) {
		var d natsdriver.Deletion
		if json.Unmarshal(line, &d) == nil {
			all = append(all, d)
		}
	}
	return all, err
}

func encodeDeletions(all []deletion) ([]byte, error) {
	text := bytes.NewBufferString("\n") // ends the line of a write that has failed
	lines := json.NewEncoder(text)
	for _, d := range all {
		if err := lines.Encode(d.Deletion); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

func (s *shadowStream) addDeletions(more []deletion) error {
	if len(more) == 0 {
		return nil
	}
	text, err := encodeDeletions(more)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(s.dir, deletionsFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, flush(f), f.Close()); err == nil && len(s.deletions) == 0 {
		err = syncPath(s.dir)
	}
	if err == nil {
		s.deletions = append(s.deletions, more...)
	}
	return err
}

// trimDeletions forgets the deletions that the blocks had at a time, once they are half of all.
func (s *shadowStream) trimDeletions(at time.Time) error {
	old := slices.IndexFunc(s.deletions, func(d deletion) bool { return d.until.After(at) })
	if old < 0 {
		return s.clearDeletions()
	}
	if old = max(old, len(s.deletions)-maxDeletions); 2*old < len(s.deletions) {
		return nil
	}
	s.deletions = slices.Delete(s.deletions, 0, old)
	text, err := encodeDeletions(s.deletions)
	if err != nil {
		return err
	}
	return writeSynced(filepath.Join(s.dir, deletionsFile), text)
}

func (s *shadowStream) clearDeletions() error {
	if len(s.deletions) == 0 {
		return nil
	}
	if err := os.RemoveAll(filepath.Join(s.dir, deletionsFile)); err != nil {
		return err
	}
	s.deletions = nil
	return nil
}
