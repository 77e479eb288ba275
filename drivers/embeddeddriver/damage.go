package embeddeddriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// damageFile ends with the version of its format, a JSON list of losses. A command may find damage that only a later host reports.
	damageFile = "damage.1"
	keepDamage = 7 * 24 * time.Hour
	maxLosses  = 100
	// bucketStream begins the name of a bucket's stream, which has DOT for each dot.
	bucketStream = "KV_guesthand-kv_"
)

// damage lists what the files of a store have lost. Its methods may be called concurrently.
type damage struct {
	path   string
	log    *slog.Logger
	opened time.Time

	mu     sync.Mutex
	losses []loss // the oldest first
}

type loss struct {
	Text string
	At   time.Time
}

func openDamage(dir string, log *slog.Logger) (*damage, error) {
	d := &damage{path: filepath.Join(dir, damageFile), log: log, opened: time.Now().UTC()}
	text, err := readIfThere(d.path)
	if text != nil && json.Unmarshal(text, &d.losses) != nil {
		d.report(d.path + " is damaged, which lists earlier damage")
	}
	return d, err
}

func (d *damage) blockLost(path string, bytes int64) {
	d.report(fmt.Sprintf("%s is damaged, and has lost %d bytes of messages, dead letters or values", path, bytes))
}

// report notes a loss. d may be nil.
func (d *damage) report(text string) {
	if d == nil {
		return
	}
	text += "; check the disk, then restore a backup or send again what is missing"
	d.mu.Lock()
	defer d.mu.Unlock()
	d.losses = d.recent()
	if slices.ContainsFunc(d.losses, func(l loss) bool { return l.Text == text && !l.At.Before(d.opened) }) {
		return
	}
	d.losses = slices.DeleteFunc(d.losses, func(l loss) bool { return l.Text == text })
	d.losses = append(d.losses[max(0, len(d.losses)+1-maxLosses):], loss{text, time.Now().UTC()})
	d.log.Error("the broker has lost data", slog.String("error", text))
	list, err := json.Marshal(d.losses)
	if err == nil {
		err = writeSynced(d.path, list)
	}
	if err != nil {
		d.log.Warn("could not note the loss for later starts", slog.Any("error", err))
	}
}

// recent returns a copy of the losses that are still reported; d.mu is locked.
func (d *damage) recent() []loss {
	return slices.DeleteFunc(slices.Clone(d.losses), func(l loss) bool { return time.Since(l.At) > keepDamage })
}

// Damage returns what the files of the store have lost in the last week. In a cluster, the other hosts make up for that.
func (d *Driver) Damage() (faults []drivers.Fault) {
	if d.shadow == nil {
		return nil
	}
	list := d.shadow.damage
	list.mu.Lock()
	defer list.mu.Unlock()
	for _, l := range list.recent() {
		faults = append(faults, drivers.Fault{Text: l.Text, Since: l.At})
	}
	for _, stream := range d.shadow.orphans {
		dir := filepath.Join(d.o.Dir, streamsDir, stream)
		settings := filepath.Join(dir, server.JetStreamMetaFile)
		_, lost := os.Stat(settings)
		if _, err := os.Stat(dir); err == nil && errors.Is(lost, fs.ErrNotExist) {
			faults = append(faults, drivers.Fault{Since: list.opened, Text: settings + " is lost, so the messages beside it do not run; " +
				"add their queue to the settings, with fair if the folder's name has that, or remove the folder"})
		}
	}
	return faults
}

// adoptBuckets makes the buckets again whose settings are lost, so that readers find their values. A queue does that when it is opened.
func (d *Driver) adoptBuckets(ctx context.Context) error {
	if d.shadow == nil {
		return nil
	}
	for _, stream := range d.shadow.orphans {
		if name, isBucket := strings.CutPrefix(stream, bucketStream); isBucket {
			if _, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: strings.ReplaceAll(name, "DOT", ".")}); err != nil {
				return err
			}
		}
	}
	return nil
}
