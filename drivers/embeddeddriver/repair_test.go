//go:build unix

package embeddeddriver_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// ending is how a host has left its store.
type ending struct {
	name string
	end  func(t *testing.T, b *broker, disk *embeddeddriver.ImitatedDisk) (dir string)
}

var (
	stopped = ending{"stopped", func(t *testing.T, b *broker, disk *embeddeddriver.ImitatedDisk) string {
		closeAll(t, b)
		return disk.Dir
	}}
	killed = ending{"killed", func(t *testing.T, _ *broker, disk *embeddeddriver.ImitatedDisk) string { return disk.Cut(t, "/") }}
	// 0.8.0 writes only its pid, and leaves a shadow alone.
	released = ending{"left by 0.8.0", func(t *testing.T, b *broker, disk *embeddeddriver.ImitatedDisk) string {
		closeAll(t, b)
		ok(t, os.WriteFile(filepath.Join(disk.Dir, "guesthand.pid"), []byte("7\n"), 0o600))
		return disk.Dir
	}}
)

// filled returns a store with a dead letter, a value, a retry that is due, and two new messages.
func filled(t *testing.T, e ending) (dir string) {
	t.Helper()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	b.put("k", []byte("v"))
	queuetest.SendIDs(t, b.q, "retry", "dead")
	ds := receive(t, b.q, 2)
	settle(t, b.q, drivers.Dead, ds[1])
	queuetest.SendIDs(t, b.q, "a", "b")
	queuetest.Settle(t, b.q, drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Carry: drivers.Carry{Tally: drivers.Tally{Failures: 2}}})
	return e.end(t, b, disk)
}

// change returns a damage that replaces the content of all files that match a pattern.
func change(pattern string, to func([]byte) []byte) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		t.Helper()
		files := must(filepath.Glob(dir + pattern))(t)
		if len(files) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			later := time.Now().Add(time.Second) // the clock of a file system is coarse
			ok(t, errors.Join(err, os.WriteFile(file, to(data), 0o600), os.Chtimes(file, later, later)))
		}
	}
}

func zeros(data []byte) []byte { return make([]byte, len(data)) }
func half(data []byte) []byte  { return data[:len(data)/2] }
func empty([]byte) []byte      { return nil }

func position(data ...byte) func(*testing.T, string) {
	return func(t *testing.T, dir string) { ok(t, os.WriteFile(dir+workDir+"obs/guesthand/o.dat", data, 0o600)) }
}

func remove(path string) func(*testing.T, string) {
	return func(t *testing.T, dir string) { ok(t, os.RemoveAll(dir+path)) }
}

func TestDamageIsRepaired(t *testing.T) {
	t.Parallel()
	all := []ending{stopped, killed, released}
	for _, c := range []struct {
		name    string
		damage  func(t *testing.T, dir string)
		endings []ending
	}{
		{"a position of zeros", position(0, 0, 0, 0, 0, 0, 0, 0), all},
		// After its header, a position has the floor and the last delivery, each as the consumer's sequence and the stream's.
		{"a position that has passed waiting messages", position(22, 2, 4, 4, 4, 4, 0, 0), all},
		{"a position beyond the stream", position(22, 2, 99, 99, 99, 99, 0, 0), all},
		{"a position that is cut before its deliveries", position(22, 2, 0, 0, 2, 2), all},
		{"empty settings of streams", change(streams+"*/meta.*", empty), all},
		{"empty checksums", change(streams+"*/meta.sum", empty), all},
		{"empty settings of consumers", change(streams+"*/obs/*/meta.*", empty), all},
		{"a damaged description", change("/shadow.1/*/description", half), []ending{stopped, killed}},
		{"zeros after the blocks", change(streams+"*/msgs/*.blk", func(b []byte) []byte { return append(b, make([]byte, 100)...) }),
			[]ending{stopped, killed}},
		{"a missing stream", remove(workDir), []ending{killed}},
	} {
		for _, e := range c.endings {
			t.Run(c.name+"/"+e.name, func(t *testing.T) {
				t.Parallel()
				dir := filled(t, e)
				c.damage(t, dir)
				// Only readers come at first, which create nothing.
				d := openBroker(t, dir)
				must(d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "a.b", Existing: true}))(t)
				closeAll(t, d)
				b := reopen(t, dir)
				if value, letters := b.value("k"), queuetest.Entries(t, b.q); value != "v" || len(letters) != 1 {
					t.Errorf("the value is %q beside %d dead letters, want v and 1", value, len(letters))
				}
				ds := receive(t, b.q, 3)
				for _, d := range ds {
					if (d.ID == "retry") != (d.Carry.Failures == 2) || d.ID == "dead" {
						t.Errorf("received %s with %d failures", d.ID, d.Carry.Failures)
					}
				}
				settle(t, b.q, drivers.Ack, ds...)
				b.runs()
			})
		}
	}
}

func TestLossIsReported(t *testing.T) {
	t.Parallel()
	flip := func(data []byte) []byte {
		data[24] ^= 1
		return data
	}
	all := []ending{stopped, killed, released}
	for _, c := range []struct {
		name, file string
		damage     func(t *testing.T, dir string)
		endings    []ending
	}{
		{"messages of zeros", workDir, change(workDir+"msgs/1.blk", zeros), all},
		{"dead letters of zeros", deadDir, change(deadDir+"msgs/1.blk", zeros), all},
		{"half of the values", bucketDir, change(bucketDir+"msgs/1.blk", half), all},
		{"one wrong bit", workDir, change(workDir+"msgs/1.blk", flip), all},
		{"a missing block", deadDir, remove(deadDir + "msgs/1.blk"), []ending{stopped}},
		{"a missing bucket", bucketDir, remove(bucketDir), []ending{stopped}},
	} {
		for _, e := range c.endings {
			t.Run(c.name+"/"+e.name, func(t *testing.T) {
				t.Parallel()
				dir := filled(t, e)
				c.damage(t, dir)
				first := openBroker(t, dir)
				found := first.Damage()
				closeAll(t, first)
				b := openAll(t, embeddeddriver.Options{Dir: dir})
				got := b.Damage()
				if len(got) != 1 || !strings.HasPrefix(got[0].Text, dir+c.file+"msgs/1.blk is damaged") || !got[0].Since.Equal(found[0].Since) {
					t.Errorf("Damage() = %v, and at the start before %v, want the same loss in 1.blk of %s", got, found, c.file)
				}
				queuetest.SendIDs(t, b.q, "new")
				for receive(t, b.q, 1)[0].ID != "new" {
				}
			})
		}
	}
}

// A disk that changes a bit leaves the time of the file alone, so the server finds it only when it reads the message.
func TestRotIsReported(t *testing.T) {
	t.Parallel()
	dir := filled(t, stopped)
	block := dir + workDir + "msgs/1.blk"
	data, before := must(os.ReadFile(block))(t), must(os.Stat(block))(t).ModTime()
	data[24] ^= 1
	ok(t, errors.Join(os.WriteFile(block, data, 0o600), os.Chtimes(block, before, before)))
	b := openAll(t, embeddeddriver.Options{Dir: dir})
	go b.q.Receive(t.Context(), 3)
	queuetest.Eventually(t, "the loss is reported", func() bool { return len(b.Damage()) > 0 })
	if got := b.Damage()[0].Text; !strings.Contains(got, "guesthand_q") || !strings.Contains(got, "1.blk") {
		t.Errorf("the loss is %q, want the stream and its block", got)
	}
}

func TestQueueWithoutSettingsIsReported(t *testing.T) {
	t.Parallel()
	dir := filled(t, released)
	change(workDir+"meta.inf", empty)(t, dir)
	d := openBroker(t, dir)
	if got := d.Damage(); len(got) != 1 || !strings.HasPrefix(got[0].Text, dir+workDir+"meta.inf is lost") {
		t.Errorf("Damage() = %v, want the settings of the queue", got)
	}
	queuetest.Open(t, d, queueOptions())
	if got := d.Damage(); len(got) != 0 {
		t.Errorf("Damage() = %v after the queue was opened, want none", got)
	}
}

func TestStreamFromABackupRuns(t *testing.T) {
	t.Parallel()
	dir, backup := filled(t, stopped), filepath.Join(t.TempDir(), "backup")
	ok(t, os.CopyFS(backup, os.DirFS(dir+workDir)))
	b := reopen(t, dir)
	b.runs("retry", "a", "b")
	b.SyncAll(t)
	closeAll(t, b)
	ok(t, errors.Join(os.RemoveAll(dir+workDir), os.Rename(backup, dir+workDir)))
	openAll(t, embeddeddriver.Options{Dir: dir}).runs("retry", "a", "b")
}

// 0.8.0 could number the messages of a stream from 1 again after a power cut.
func TestRepeatedSequencesAreRescued(t *testing.T) {
	t.Parallel()
	store := func(ids ...string) string {
		b, disk := onImitatedDisk(t, embeddeddriver.Options{})
		queuetest.SendIDs(t, b.q, ids...)
		b.put("k", []byte("v"))
		return released.end(t, b, disk)
	}
	dir, later := store("a", "b"), store("c", "d", "e")
	for _, block := range []string{workDir + "msgs/1.blk", bucketDir + "msgs/1.blk"} {
		change(block, func(data []byte) []byte { return append(data, must(os.ReadFile(later+block))(t)...) })(t, dir)
	}
	b := openAll(t, embeddeddriver.Options{Dir: dir})
	b.runs("a", "b", "c", "d", "e")
	if got := b.Damage(); len(got) != 1 || !strings.HasPrefix(got[0].Text, dir+bucketDir) {
		t.Errorf("Damage() = %v, want only the bucket", got)
	}
}

// The index of an empty stream has zeros as the checksum of the last message, like a block with zeros at its end.
func TestIndexOfAnEmptyStreamIsNotTrusted(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	closeAll(t, b)
	b = reopen(t, disk.Dir)
	queuetest.SendIDs(t, b.q, "a")
	dir := disk.Cut(t, "/")
	change(workDir+"msgs/1.blk", func(data []byte) []byte { return append(data, make([]byte, 100)...) })(t, dir)
	ahead := time.Now().Add(time.Hour) // the clock was set back
	ok(t, os.Chtimes(dir+workDir+"msgs/index.db", ahead, ahead))
	reopen(t, dir).runs("a")
}

// After a rollback, the shadow has values that 0.8.0 has deleted since.
func TestShadowOfAnEarlierRunIsIgnored(t *testing.T) {
	t.Parallel()
	dir := filled(t, killed)
	remove(bucketDir)(t, dir)
	ok(t, os.WriteFile(filepath.Join(dir, "guesthand.pid"), []byte("7\n"), 0o600))
	if got := reopen(t, dir).value("k"); got != "" {
		t.Errorf("the deleted value is %q", got)
	}
}
