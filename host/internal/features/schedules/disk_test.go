package schedules

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// disks has the hosts of a world that keep their copies. None of them stops cleanly.
type disks struct {
	*world
	hosts shippingtest.Bucket
	dir   string
}

func (d *disks) open(name string) *Schedules {
	s := d.idle()
	counter := restores.Open(&d.hosts, filepath.Join(d.dir, name, "counter"), s.site.Log)
	s.store.disk = disk{file: filepath.Join(d.dir, name, "schedules"), counter: counter}
	d.check(counter.Raise(d.t.Context()))
	_, err := s.store.refresh(d.t.Context())
	d.check(err)
	time.Sleep(time.Second)
	return s
}

func (d *disks) backUpAll() (restore func()) {
	keys, _, err := d.bucket.ListKeys(d.t.Context(), nil, "", 0)
	d.check(err)
	values, hosts := map[string][]byte{}, d.hosts.Snapshot()
	for _, key := range keys {
		values[string(key)] = checktest.Must(d.bucket.Get(d.t.Context(), key))(d.t)
	}
	return func() {
		d.hosts.Restore(hosts)
		d.check(d.bucket.Clear(d.t.Context()))
		for key, value := range values {
			d.check(d.bucket.Put(d.t.Context(), []byte(key), value, 0))
		}
	}
}

func payloads(s *Schedules) string {
	var all []string
	for _, e := range s.store.entries(func(*entry) bool { return true }) {
		all = append(all, string(e.Payload))
	}
	return strings.Join(all, " ")
}

func TestStoppedHostsWriteBack(t *testing.T) {
	for _, order := range []string{"latest", "latest older", "older latest", "empty latest older"} {
		t.Run(order, func(t *testing.T) {
			inWorld(t, func(w *world) {
				d := &disks{world: w, dir: w.t.TempDir()}
				s := d.open("latest")
				w.do(s, set, "edited", `"every":"1h","payload":"old"`)
				w.do(s, set, "removed", `"every":"1h","payload":"removed"`)
				restore := d.backUpAll()
				w.do(s, set, "brief", `"every":"1h","payload":"brief"`)
				d.open("older")
				w.do(s, set, "edited", `"every":"1h","payload":"new"`)
				w.do(s, set, "added", `"every":"1h","payload":"added"`)
				w.do(s, remove, "brief", "")
				w.do(s, remove, "removed", "")
				restore()
				for name := range strings.FieldsSeq(order) {
					s = d.open(name)
				}
				checktest.Equal(w.t, "the schedules of the last host and a new one", []string{payloads(s), payloads(d.open("new"))},
					[]string{"added new", "added new"})
			})
		})
	}
}

func TestScheduleFromTheDiskDoesNotRepeatItsTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		d := &disks{world: w, dir: w.t.TempDir()}
		s := d.open("a")
		restore := d.backUpAll()
		w.do(s, set, "s", `"every":"10s","missed":"all"`)
		w.until(35)
		w.check(s.store.disk.counter.Beat(w.t.Context()))
		restore()
		d.open("a")
		w.start()
		w.until(41)
		w.hasSent("s", "40")
	})
}

func TestDiskAddsNothingWithoutARestore(t *testing.T) {
	for name, between := range map[string]func(*disks){
		"a removal": func(d *disks) { d.do(d.open("b"), remove, "s", "") },
		"another store": func(d *disks) {
			d.hosts.Restore(map[string][]byte{})
			d.check(d.bucket.Clear(d.t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				d := &disks{world: w, dir: w.t.TempDir()}
				w.do(d.open("a"), set, "s", `"every":"1h","payload":"old"`)
				between(d)
				s := d.open("a")
				text, _ := os.ReadFile(s.store.disk.file) // an empty copy has no file
				checktest.Equal(w.t, "the schedules, and whether the disk has one", []any{payloads(s), strings.Contains(string(text), `"every"`)},
					[]any{"", false})
			})
		})
	}
}
