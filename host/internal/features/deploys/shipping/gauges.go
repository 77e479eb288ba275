package shipping

import (
	"context"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// gauges show how full the stores of versions and modules are.
type gauges struct {
	versions, modules *fill.Gauge

	mu    sync.Mutex
	sizes map[string]recordSize // by job
}

type recordSize struct {
	value          string // which value of the store has the record; "" for the disk
	room, versions int
}

func (g *gauges) open(c *config.Config, o Options) {
	g.sizes = map[string]recordSize{}
	place := ""
	if c.Store.Handlers {
		place = c.Store.Broker
		existing := modulesBucket(c)
		existing.Existing = true
		if b, ok := o.Bucket(existing).(drivers.Sizer); ok {
			g.modules = o.Stores.Add(fill.Store{Name: "modules", Place: place, Measure: b.Size})
		}
	}
	g.versions = o.Stores.Add(fill.Store{Name: "versions", Place: place, Measure: g.measure})
}

// note is called for each changed record.
func (g *gauges) note(r record.Record, deployed bool) {
	size := recordSize{versions: len(r.Versions)}
	if deployed {
		size.value, size.room = record.Key(r.Job)[:2], roomOf(r)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sizes[r.Job] = size
}

// measure returns what comes closest to its bound: the job with the most versions, and the fullest value of the store.
func (g *gauges) measure(context.Context) (drivers.BucketSize, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	fullest := drivers.BucketSize{MaxKeys: record.MaxAsleep, MaxBytes: plansRoom}
	rooms := map[string]int64{}
	for _, size := range g.sizes {
		rooms[size.value] += int64(size.room)
		fullest.Keys = max(fullest.Keys, size.versions)
		fullest.Bytes = max(fullest.Bytes, rooms[size.value])
	}
	return fullest, nil
}
