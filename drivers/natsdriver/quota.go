package natsdriver

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
)

// quota enforces the limits of a bucket that guesthand created. The server's own limits are not suitable: they would
// refuse a new value for an existing key, because the old value is removed only after the new value is stored.
//
// The driver asks the server how full the bucket is. This host may then use half of the free space without asking
// again, for at most a second. That allowance is called the grant.
type quota struct {
	keys, bytes int64 // the limits, 0 for none
	// last is the room that a grant does not halve. A bucket that sheds is always near its quota, where each halving costs a question.
	last room

	// mu is locked for reading while a write uses the grant, and for writing while a new grant is made. So the
	// server's figures include every earlier write of this host.
	mu    sync.RWMutex
	grant struct {
		keys, bytes atomic.Int64
		until       time.Time
	}
	free     room      // the server's last answer
	measured time.Time // when it was asked for
}

const (
	// grantTime is how long a grant is valid. For this long, this host may overlook the writes of other hosts.
	grantTime = time.Second
	// keyCost is how many bytes a stream counts for each message in addition to its key and value.
	keyCost   = 256
	unlimited = 1 << 60
)

func newQuota(o drivers.BucketOptions) *quota {
	q := &quota{keys: int64(o.MaxKeys), bytes: o.MaxBytes}
	switch {
	case q.bytes > 0 && q.keys > 0:
		q.bytes += min(q.bytes, q.keys*keyCost)
	case q.bytes > 0:
		q.bytes += q.bytes / 4
	}
	if o.Expendable && !o.LeaveRoom {
		q.last = room{q.keys / shedShare, q.bytes / shedShare}
	}
	return q
}

// take uses the grant for one message, and reports whether it was enough; q.mu is locked for reading.
func (q *quota) take(size int64) bool {
	return time.Now().Before(q.grant.until) && q.grant.keys.Add(-1) >= 0 && q.grant.bytes.Add(-size) >= 0
}

// room is the free space of a bucket.
type room struct{ keys, bytes int64 }

func (r room) takes(size int64) bool { return r.keys >= 1 && r.bytes >= size }

// give sets the grant to half of the space that remains after a message of the given size, or to all of the last space.
// The caller holds q.mu for writing.
func (q *quota) give(r room, size int64) {
	share := func(free, last int64) int64 { return max(free/2, min(free, last)) }
	q.grant.keys.Store(share(r.keys-1, q.last.keys))
	q.grant.bytes.Store(share(r.bytes-size, q.last.bytes))
	q.grant.until = time.Now().Add(grantTime)
}

// publish stores a value if the quota allows it.
func (b *bucket) publish(ctx context.Context, m *nats.Msg) error {
	q := b.quota
	if !b.own.Load() || q.keys == 0 && q.bytes == 0 {
		return b.store(ctx, m)
	}
	size, began := int64(msgSize(m)+len(m.Subject)), time.Now()
	if done, err := b.publishBesideOthers(ctx, m, size, began); done {
		return err
	}
	q.mu.Lock()
	if q.measured.After(began) { // concurrent writes share one question, or they would take turns near the quota
		q.mu.Unlock()
		if done, err := b.publishBesideOthers(ctx, m, size, began); done {
			return err
		}
		q.mu.Lock()
	}
	defer q.mu.Unlock()
	asked := time.Now()
	r, err := b.room(ctx)
	if err != nil {
		return err
	}
	q.free, q.measured = r, asked
	if r.takes(size) {
		q.give(r, size)
	} else if _, err := b.replaces(ctx, m, r); err != nil {
		return err
	}
	return b.store(ctx, m)
}

// publishBesideOthers decides about a write if the grant covers it, or if the bucket was found full since the write began.
func (b *bucket) publishBesideOthers(ctx context.Context, m *nats.Msg, size int64, began time.Time) (done bool, err error) {
	q := b.quota
	q.mu.RLock()
	defer q.mu.RUnlock()
	if !q.take(size) {
		if !q.measured.After(began) || q.free.takes(size) {
			return false, nil
		}
		if grows, err := b.replaces(ctx, m, q.free); grows || err != nil {
			return err != nil, err
		}
	}
	return true, b.store(ctx, m)
}

// room asks the server for the free space.
func (b *bucket) room(ctx context.Context) (room, error) {
	s, err := b.d.stream(ctx, b.stream)
	if err != nil {
		return room{}, err
	}
	r := room{unlimited, unlimited}
	state := s.CachedInfo().State
	filler := b.fillerRoom()
	if b.quota.keys > 0 {
		r.keys = b.quota.keys - int64(state.Msgs) + filler.keys
	}
	if b.quota.bytes > 0 {
		r.bytes = b.quota.bytes - int64(state.Bytes) + filler.bytes
	}
	return r, nil
}

// replaces decides about a write to a full bucket. It returns no error if the new value replaces an old value, and the
// growth fits into the free bytes.
func (b *bucket) replaces(ctx context.Context, m *nats.Msg, r room) (grows bool, err error) {
	old, err := b.find(ctx, m.Subject)
	if err != nil {
		return false, err
	}
	if old != nil && slices.Equal(m.Header[headerExpectSubjectSeq], []string{"0"}) {
		return false, nil // the server will refuse to create an existing key, whatever the size
	}
	if old == nil || int64(len(m.Data)-len(old.value)) > max(0, r.bytes) {
		return false, fmt.Errorf("%w: at most %d keys and %d bytes", drivers.ErrQuota, b.o.MaxKeys, b.o.MaxBytes)
	}
	return len(m.Data) > len(old.value), nil
}

var _ drivers.Sizer = (*bucket)(nil)

// Size implements drivers.Sizer. The bytes and their limit include what the stream needs for each message.
func (b *bucket) Size(ctx context.Context) (size drivers.BucketSize, err error) {
	q := b.quota
	if b.o.Existing && b.o.Expendable { // OpenBucket has not asked for the capacity
		q = newQuota(b.o.Within(b.d.capacity(ctx)))
	}
	err = b.doOn(ctx, "size of", "", func(string) error {
		s, err := b.d.stream(ctx, b.stream)
		if err != nil {
			return err
		}
		info, filler := s.CachedInfo(), b.fillerRoom()
		size = drivers.BucketSize{Keys: int(max(0, int64(info.State.Msgs)-filler.keys)),
			Bytes: max(0, int64(info.State.Bytes)-filler.bytes), MaxKeys: int(q.keys), MaxBytes: q.bytes}
		if !b.own.Load() {
			size.MaxKeys, size.MaxBytes = int(max(0, info.Config.MaxMsgs)), 0
		}
		if own := info.Config.MaxBytes; own > 0 && (size.MaxBytes == 0 || own < size.MaxBytes) {
			size.MaxBytes = own
		}
		return nil
	})
	return size, err
}

var _ drivers.Shedder = (*bucket)(nil)

// shedShare: Shed deletes at least this part of the values, because each write near the quota has to ask the server for room.
const shedShare = 16

// Shed implements drivers.Shedder. The stream has the values in the order of their writes, so it loses its beginning.
func (b *bucket) Shed(ctx context.Context, bytes int64) (deleted int, err error) {
	if !b.own.Load() || b.o.LeaveRoom { // the stream may have other messages than values
		return 0, drivers.ErrUnsupported
	}
	err = b.doOn(ctx, "shed values of", "", func(string) error {
		for want := 0; ; {
			s, err := b.d.stream(ctx, b.stream)
			if err != nil {
				return err
			}
			state := s.CachedInfo().State
			if state.Msgs == 0 {
				return nil
			}
			if want == 0 {
				want = int(max(uint64(bytes)*state.Msgs/max(1, state.Bytes)+2, state.Msgs/shedShare))
			}
			var out struct {
				Purged int `json:"purged"`
			}
			before := min(state.FirstSeq+uint64(want-deleted), state.LastSeq+1)
			if err := b.d.api(ctx, "STREAM.PURGE."+b.stream, map[string]uint64{"seq": before}, &out); err != nil {
				return err
			}
			// Replaced and expired values leave gaps, so the range may have had fewer values than sequences.
			if deleted += out.Purged; deleted >= max(2, want/2) {
				return nil
			}
		}
	})
	return deleted, err
}
