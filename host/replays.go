package host

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
)

// Any host may run the messages that a batch has replayed. So each host keeps a log of how replayed messages ended, and
// the host of the batch reads these logs.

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

// A replayLog keeps at least keptEnds ends, and twice as many at most. An answer has at most toldEnds.
const (
	keptEnds = 100_000
	toldEnds = 50_000
)

// replayLog has the latest ends of replayed messages on this host.
type replayLog struct {
	id string

	mu      sync.Mutex
	dropped int // how many ends came before these
	ends    []replayEnd
}

// replayNews is a part of a replayLog.
type replayNews struct {
	Log  string      `json:"log"`  // its id
	Read int         `json:"read"` // where the next part begins
	Ends []replayEnd `json:"ends"`
}

func (l *replayLog) add(end replayEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ends) == 2*keptEnds {
		l.ends = slices.Delete(l.ends, 0, keptEnds)
		l.dropped += keptEnds
	}
	l.ends = append(l.ends, end)
}

// after returns the next ends that a host has not read yet.
func (l *replayLog) after(read map[string]int) replayNews {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := min(max(read[l.id]-l.dropped, 0), len(l.ends))
	to := min(from+toldEnds, len(l.ends))
	return replayNews{l.id, l.dropped + to, slices.Clone(l.ends[from:to])}
}

// watchReplays reads the logs of the other hosts while batches wait for results, until ctx ends.
func (h *Host) watchReplays(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	read := map[string]int{}
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if !h.batches.awaited() {
			continue
		}
		all, err := gather[replayNews](ctx, h.Operations, question{Replayed: read})
		if err != nil {
			h.log.Debug("could not ask other hosts for the results of a replay", logkey.Error, err)
		} else if len(all.Silent) == 0 {
			clear(read) // forget the hosts that have stopped
		}
		for _, news := range all.Items {
			read[news.Log] = news.Read
			h.batches.ended(news.Ends...)
		}
	}
}
