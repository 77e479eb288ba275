package dead

import (
	"context"
	"crypto/rand"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Any host may run the messages that a batch has replayed. So each host keeps a log of how replayed messages ended, and
// the host that owns the batch reads these logs.

// replayKey names one replay of a message. It is a hash, because ids can be long.
type replayKey uint64

func keyOfReplay(queue, id string, replays int) replayKey {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s %d %s", queue, replays, id)
	return replayKey(h.Sum64())
}

// replayEnd is how a replayed message ended.
type replayEnd struct {
	Key       replayKey `json:"key"`
	Succeeded bool      `json:"succeeded,omitempty"`
	Died      bool      `json:"died,omitempty"`
}

// replayEndOf describes the end of a message, if it was replayed.
func replayEndOf(queue string, d *drivers.Delivery, outcome, settlement string) (end replayEnd, replayed bool) {
	header := d.Headers[abi.HeaderReplays] // only hosts set it, so it has this spelling
	if len(header) == 0 {
		return end, false
	}
	n, err := strconv.Atoi(header[0])
	return replayEnd{keyOfReplay(queue, d.ID, n), outcome == abi.Success.String(), settlement == ledger.DeadLettered}, err == nil
}

// A ReplayLog keeps the latest keptEnds entries, and at most twice as many. One answer to another host has at most
// toldEnds entries.
const (
	keptEnds = 100_000
	toldEnds = 50_000
)

// ReplayLog has the latest ends of replayed messages on this host.
type ReplayLog struct {
	id string

	mu      sync.Mutex
	dropped int // how many older entries were dropped
	ends    []replayEnd
}

// NewReplayLog returns an empty log.
func NewReplayLog() *ReplayLog { return &ReplayLog{id: rand.Text()} }

// ReplayNews is a part of a ReplayLog.
type ReplayNews struct {
	Log  string      `json:"log"`  // the id of the log
	Read int         `json:"read"` // where the next part begins
	Ends []replayEnd `json:"ends"`
}

// Ended records the end of a replayed message on this host. It updates this host's batches, and adds the end to the log
// for the batches of other hosts.
func (bs *Batches) Ended(l *ReplayLog, queue string, d *drivers.Delivery, outcome, settlement string) {
	if end, ok := replayEndOf(queue, d, outcome, settlement); ok {
		bs.ended(end)
		l.add(end)
	}
}

func (l *ReplayLog) add(end replayEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ends) == 2*keptEnds {
		l.ends = slices.Delete(l.ends, 0, keptEnds)
		l.dropped += keptEnds
	}
	l.ends = append(l.ends, end)
}

// After returns the next ends that a host has not read yet.
func (l *ReplayLog) After(read map[string]int) ReplayNews {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := min(max(read[l.id]-l.dropped, 0), len(l.ends))
	to := min(from+toldEnds, len(l.ends))
	return ReplayNews{l.id, l.dropped + to, slices.Clone(l.ends[from:to])}
}

// WatchReplays reads the logs of the other hosts while batches wait for results, until ctx ends.
func (bs *Batches) WatchReplays(ctx context.Context, at Site) {
	read := map[string]int{}
	for range clock.Every(ctx, time.Second) {
		if !bs.awaited() {
			continue
		}
		all, err := ask.Gather[ReplayNews](ctx, at.Peers, ask.Question{Replayed: read})
		if err != nil {
			at.Logger.Debug("could not ask other hosts for the results of a replay", logkey.Error, err)
		} else if len(all.Silent) == 0 {
			clear(read) // forget the hosts that have stopped
		}
		for _, news := range all.Items {
			read[news.Log] = news.Read
			bs.ended(news.Ends...)
		}
	}
}

// expect makes a batch wait for the end of a message.
func (bs *Batches) expect(b *batch, key replayKey) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b.left[key]++
	b.Left++
	bs.active = time.Now()
}

// remove stops waiting for the end of a replayed message, and reports whether the batch was waiting for it. The caller
// holds the lock of Batches.
func (b *batch) remove(key replayKey) bool {
	if b.left[key] == 0 {
		return false
	}
	b.Left--
	b.left[key]--
	if b.left[key] == 0 {
		delete(b.left, key)
	}
	return true
}

// ended counts how replayed messages ended.
func (bs *Batches) ended(ends ...replayEnd) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	for _, end := range ends {
		i := slices.IndexFunc(bs.all, func(b *batch) bool { return b.remove(end.Key) })
		switch {
		case i < 0:
			continue
		case end.Died:
			bs.all[i].Died++
		case end.Succeeded:
			bs.all[i].Succeeded++
		default:
			bs.all[i].Other++
		}
		bs.active = time.Now()
	}
}

// awaited reports whether it is worth asking other hosts for results. Some results never come, for example if a host
// has died, so the asking stops after a minute without activity.
func (bs *Batches) awaited() bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	return time.Since(bs.active) < time.Minute && slices.ContainsFunc(bs.all, func(b *batch) bool { return b.Left > 0 })
}
