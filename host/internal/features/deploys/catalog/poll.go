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
	countersKey = "bell"
	// watchFor is how long a shard is read at each poll after its counter has changed. The write follows within requestBudget.
	watchFor = 2 * requestBudget
	// sweepEvery is the time between two reads of a shard whose counter has not changed. They find what others have written there.
	sweepEvery = time.Second
)

// changeCounters has a random text for each shard that was written. Each write replaces that text, so it never repeats after a restore.
type changeCounters map[shard]string

// lossCounter is the place in the changeCounters for ReportLoss. Released hosts drop it.
const lossCounter shard = "loss"

// ReportLoss makes all hosts call Options.Lost.
func (c *Catalog) ReportLoss(ctx context.Context) error { return c.bump(ctx, lossCounter) }

// poller remembers what a host has read.
type poller struct {
	counters changeCounters      // nil until all shards were read
	text     []byte              // of counters
	watched  map[shard]time.Time // until when
	sums     map[shard][sha256.Size]byte
	swept    shard
	sweptAt  time.Time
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

func (c *Catalog) readCounters(ctx context.Context, read reader) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	return read(ctx, c.o.Bucket, []byte(countersKey))
}

func decodeCounters(text []byte) changeCounters {
	var all changeCounters
	if json.Unmarshal(text, &all) != nil { // the next write replaces damaged counters
		all = nil
	}
	b := changeCounters{}
	for _, s := range append([]shard{lossCounter}, allShards...) {
		if all[s] != "" {
			b[s] = all[s]
		}
	}
	return b
}

// ring tells all hosts to watch a shard.
func (c *Catalog) bump(ctx context.Context, s shard) error {
	return cas.Retry(cas.Jitter(ctx), func() error {
		old, err := c.readCounters(ctx, cas.Read)
		if err != nil {
			return err
		}
		b := decodeCounters(old)
		b[s] = rand.Text()[:8]
		return cas.SwapJSON(ctx, c.o.Bucket, []byte(countersKey), old, b, 0)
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
	text, err := c.readCounters(ctx, read)
	if err != nil {
		return err
	}
	current := c.poll.counters
	if current == nil || !bytes.Equal(text, c.poll.text) {
		current = decodeCounters(text)
	}
	now := time.Now()
	due := c.due(current, now)
	if all || c.poll.counters == nil {
		due = allShards
	}
	if err := c.readShards(ctx, due); err != nil {
		return err
	}
	if loss := current[lossCounter]; c.o.Lost != nil && c.poll.counters != nil && loss != "" && loss != c.poll.counters[lossCounter] {
		c.o.Lost()
	}
	c.poll.counters, c.poll.text = current, text
	maps.DeleteFunc(c.poll.watched, func(_ shard, until time.Time) bool { return now.After(until) }) // that was their last read
	return nil
}

// due returns the shards that a poll must read.
func (c *Catalog) due(current changeCounters, now time.Time) (due []shard) {
	p := &c.poll
	if p.watched == nil {
		p.watched = map[shard]time.Time{}
	}
	for _, s := range allShards {
		if current[s] != p.counters[s] {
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
