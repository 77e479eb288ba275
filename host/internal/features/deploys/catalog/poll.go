package catalog

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

const (
	bellKey = "bell"
	// watchFor is how long a shard is read at each poll after its bell has rung. The write follows within requestBudget.
	watchFor = 2 * requestBudget
	// sweepEvery is the time between two reads of a shard whose bell has not rung. They find what others have written there.
	sweepEvery = time.Second
)

// bell has a random text for each shard that was written. Each write changes that text.
type bell map[shard]string

// lossBell is the place in the bell for ReportLoss. Released hosts drop it.
const lossBell shard = "loss"

// ReportLoss makes all hosts call Options.Lost.
func (c *Catalog) ReportLoss(ctx context.Context) error { return c.ring(ctx, lossBell) }

// poller remembers what a host has read.
type poller struct {
	bell    bell                // nil until all shards were read
	text    []byte              // of bell
	watched map[shard]time.Time // until when
	sums    map[shard][sha256.Size]byte
	swept   shard
	sweptAt time.Time
	// otherKeyLives is the answer of Options.OtherKeyLives at askedAt.
	otherKeyLives bool
	askedAt       time.Time
}

// isTaken reports whether the host has dealt with exactly this value before.
func (p *poller) isTaken(v *value) bool {
	sum, ok := p.sums[v.shard]
	return ok && sum == sha256.Sum256(v.text)
}

// taken notes that a value needs no more work. If the host has written the shard, the same value would be a replay.
func (p *poller) taken(v *value) {
	if p.sums == nil {
		p.sums = map[shard][sha256.Size]byte{}
	}
	if len(v.restored) == 0 && !v.undecided {
		p.sums[v.shard] = sha256.Sum256(v.text)
	}
}

// reader is cas.Read or cas.Peek.
type reader func(context.Context, drivers.Bucket, []byte) ([]byte, error)

func (c *Catalog) readBell(ctx context.Context, read reader) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	return read(ctx, c.o.Bucket, []byte(bellKey))
}

func decodeBell(text []byte) bell {
	var all bell
	if json.Unmarshal(text, &all) != nil { // the next write replaces a damaged bell
		all = nil
	}
	b := bell{}
	for _, s := range append([]shard{lossBell}, allShards...) {
		if all[s] != "" {
			b[s] = all[s]
		}
	}
	return b
}

// ring tells all hosts to watch a shard.
func (c *Catalog) ring(ctx context.Context, s shard) error {
	return cas.Retry(cas.Jitter(ctx), func() error {
		old, err := c.readBell(ctx, cas.Read)
		if err != nil {
			return err
		}
		b := decodeBell(old)
		b[s] = rand.Text()[:8]
		return cas.SwapJSON(ctx, c.o.Bucket, []byte(bellKey), old, b, 0)
	})
}

// Poll reads the shards that have changed since the last call. The first call reads all shards, and so does each call with all.
func (c *Catalog) Poll(ctx context.Context, all bool) error { return c.pollWith(ctx, cas.Read, all) }

// Follow is Poll for a caller that repeats it all the time. It costs the store less, but may find a change only at a later call.
func (c *Catalog) Follow(ctx context.Context) error { return c.pollWith(ctx, cas.Peek, false) }

func (c *Catalog) pollWith(ctx context.Context, read reader, all bool) error {
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	text, err := c.readBell(ctx, read)
	if err != nil {
		return err
	}
	rung := c.poll.bell
	if rung == nil || !bytes.Equal(text, c.poll.text) {
		rung = decodeBell(text)
	}
	now := time.Now()
	due := c.due(rung, now)
	if all || c.poll.bell == nil {
		due = allShards
	}
	if err := c.readShards(ctx, due); err != nil {
		return err
	}
	if loss := rung[lossBell]; c.o.Lost != nil && c.poll.bell != nil && loss != "" && loss != c.poll.bell[lossBell] {
		c.o.Lost()
	}
	c.poll.bell, c.poll.text = rung, text
	maps.DeleteFunc(c.poll.watched, func(_ shard, until time.Time) bool { return now.After(until) }) // that was their last read
	return nil
}

// due returns the shards that a poll must read.
func (c *Catalog) due(rung bell, now time.Time) (due []shard) {
	p := &c.poll
	if p.watched == nil {
		p.watched = map[shard]time.Time{}
	}
	for _, s := range allShards {
		if rung[s] != p.bell[s] {
			p.watched[s] = now.Add(watchFor)
		}
	}
	due = slices.Collect(maps.Keys(p.watched))
	if len(c.records) > 0 && now.Sub(p.sweptAt) >= sweepEvery {
		used := slices.Sorted(maps.Keys(c.records))
		next, _ := slices.BinarySearch(used, p.swept+"~")
		p.swept = used[next%len(used)]
		p.sweptAt = now
		due = append(due, p.swept)
	}
	slices.Sort(due)
	return slices.Compact(due)
}
