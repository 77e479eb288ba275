package host_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// newerJournals is a broker at which every message has a journal of a newer format, while newer is true.
type newerJournals struct {
	shared
	newer *atomic.Bool
}

func (n newerJournals) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	b, err := n.shared.OpenBucket(ctx, o)
	if err == nil && o.Name == "guesthand.journals" {
		b = newerParts{b, n.newer}
	}
	return b, err
}

type newerParts struct {
	drivers.Bucket
	newer *atomic.Bool
}

func (n newerParts) Get(ctx context.Context, key []byte) ([]byte, error) {
	if n.newer.Load() && strings.Contains(string(key), "-") { // the key of a part ends with its number
		return []byte{99}, nil
	}
	return n.Bucket.Get(ctx, key)
}

// ranBefore is a queue whose messages have been interrupted as often as their payload is long.
type ranBefore struct{ drivers.Queue }

func (q ranBefore) Receive(ctx context.Context, maximum int) ([]*drivers.Delivery, error) {
	all, err := q.Queue.Receive(ctx, maximum)
	for _, d := range all {
		d.Carry.Interruptions = max(d.Carry.Interruptions, len(d.Payload))
	}
	return all, err
}

// A message with a newer journal waits for a host that can read it, but not for ever.
func TestNewerJournalWaits(t *testing.T) {
	r := newRig(t, "[store]\nkey = \"env:STORE_KEY\"\n[queues.q]\nbroker = \"b\"\n[handlers.job]\ndurable = true\n")
	t.Setenv("STORE_KEY", strings.Repeat("k", 32))
	var newer atomic.Bool
	newer.Store(true)
	r.open = func(context.Context, drivers.Settings, drivers.OpenOptions) (drivers.Driver, error) {
		return newerJournals{shared{r.driver, func(q drivers.Queue) drivers.Queue { return ranBefore{q} }}, &newer}, nil
	}
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "job", hosttest.Noop(t))
	h := r.start()

	const reason = "has format 99, and this guesthand reads up to format 2"
	if rows := h.endAfterOthers(h.send("job", strings.Repeat("x", 100))); rows[0].Settlement != ledger.DeadLettered ||
		!strings.Contains(rows[0].Error, reason) {
		t.Errorf("after 100 tries: %+v", rows)
	}

	id := h.send("job", "x")
	hosttest.Eventually(t, patience, "the first try", func() bool { return len(h.history(id)) > 0 })
	newer.Store(false)
	rows := h.endAfterOthers(id)
	first, last := rows[0], rows[len(rows)-1]
	if first.Outcome != "interrupted" || !strings.Contains(first.Error, reason) || last.Settlement != ledger.Acked || last.Failures != 0 {
		t.Errorf("history: %+v", rows)
	}
}
