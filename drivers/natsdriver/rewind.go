package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// A stream that is restored from a backup, or created again, gives new messages the sequences of earlier ones. A restored stream
// even keeps its creation time. So only the sequence together with the time of storing identifies a message.

// noteTrouble notes that the stream may have been replaced under the deliveries so far. A late answer is no reason for that: the
// reads that follow would make a slow connection slower still.
func (sc *scope) noteTrouble() { sc.lastTrouble.Store(new(time.Now())) }

// hadTrouble reports whether there was trouble since a delivery. Only then is its message read again, which may be large.
func (se *settler) hadTrouble(t *token) bool {
	lastTrouble := se.lastTrouble.Load()
	return (lastTrouble != nil && t.received.Before(*lastTrouble)) || t.stream != se.inc.Load().stream
}

// readsAtOnce keeps the answers for large messages below the 64 MiB at which the server closes a connection.
const readsAtOnce = 16

// ifCurrent passes on the settlements whose sequence does not belong to another message by now. The server goes by the sequence
// alone, so the late acknowledgement of an old delivery would end a new message.
func (se *settler) ifCurrent(ctx context.Context, ss []drivers.Settlement, settle func(context.Context, []drivers.Settlement) []error) []error {
	var uncertain []int
	for i, s := range ss {
		if !se.settles(s) {
			continue
		}
		if t := s.Delivery.Token.(*token); t.state.Load() == tokenOpen && se.hadTrouble(t) {
			uncertain = append(uncertain, i)
		}
	}
	if len(uncertain) == 0 || se.isDone() {
		return settle(ctx, ss)
	}
	asking, done := se.d.boundRequest(ctx)
	stream, failed := se.d.stream(asking, se.n.stream)
	if failed = done(failed); errors.Is(failed, jetstream.ErrStreamNotFound) { // the settlements fail by themselves, and create it again
		return settle(ctx, ss)
	}
	errs := make([]error, len(ss))
	for some := range slices.Chunk(uncertain, readsAtOnce) {
		forEach(len(some), func(k int) {
			t, err := ss[some[k]].Delivery.Token.(*token), failed
			if err == nil {
				err = se.checkCurrent(ctx, t, stream.CachedInfo().State.LastSeq)
			}
			if err != nil {
				errs[some[k]] = fmt.Errorf("settle %s: %w", t.messageID, se.d.withDenial(err))
			}
		})
	}
	var current []drivers.Settlement
	for i, s := range ss {
		if errs[i] == nil {
			current = append(current, s)
		}
	}
	results := settle(ctx, current)
	for i := range errs {
		if errs[i] == nil {
			errs[i], results = results[0], results[1:]
		}
	}
	return errs
}

// checkCurrent gives a delivery up if its sequence belongs to another message, or is still to come. last is the stream's last one.
func (se *settler) checkCurrent(ctx context.Context, t *token, last uint64) error {
	if t.seq <= last {
		m, err := se.d.rawMessage(ctx, se.n.stream, byNumber(t.seq))
		if isAPIError(err, codeNoMessage) { // an earlier try may have ended it
			return nil
		}
		if err != nil || m.Time.UnixNano() == t.stamp {
			return err
		}
	}
	if t.state.CompareAndSwap(tokenOpen, settledAs) {
		se.inFlight.settled(t)
	}
	return drivers.ErrLeaseLost
}

// ackedSet remembers which messages were acknowledged recently. The server can lose an acknowledgement; then the message
// comes again, and must not run again. The set has two generations, and drops the older one regularly to limit its memory.
type ackedSet struct {
	mu       sync.Mutex
	now, old map[uint64]*ackedBlock
	turned   time.Time
}

// ackedBlock has the digests of the stamps for consecutive sequences, or 0 where none was acknowledged.
type ackedBlock [blockLength]uint32

// A generation has at most 8 MiB.
const (
	blockLength = 1024
	ackedBlocks = 2048
)

func (t *token) stampDigest() uint32 { return max(1, uint32(t.stamp^t.stamp>>32)) }

func (s *ackedSet) add(ts []*token, keep time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now == nil || time.Since(s.turned) > keep || len(s.now) >= ackedBlocks {
		s.old = s.now
		s.now = map[uint64]*ackedBlock{}
		s.turned = time.Now()
	}
	for _, t := range ts {
		block := s.now[t.seq/blockLength]
		if block == nil {
			block = new(ackedBlock)
			s.now[t.seq/blockLength] = block
		}
		block[t.seq%blockLength] = t.stampDigest()
	}
}

func (s *ackedSet) has(t *token) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc([]*ackedBlock{s.now[t.seq/blockLength], s.old[t.seq/blockLength]}, func(b *ackedBlock) bool {
		return b != nil && b[t.seq%blockLength] == t.stampDigest()
	})
}
