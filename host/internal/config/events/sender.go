package events

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// maxPending and maxBytes bound what waits to be sent. Dead letters for on_dead have whole payloads. A queue can
	// have 10,000 runs, which may all fail at once.
	maxPending = 32 << 10
	maxBytes   = 64 << 20
	batchSize  = 64
	// budget is how long one batch is tried, and how long close waits for the last ones.
	budget = 10 * time.Second
	// The first and the longest wait between two tries.
	firstWait, longestWait = 50 * time.Millisecond, 2 * time.Second
)

// notice is a message on its way to a queue.
type notice struct {
	queue string
	m     drivers.Message
}

// sender sends notices in the background, so that no message waits for its event. If a broker is away for long,
// the newest notices are dropped, counted and logged.
type sender struct {
	log     *slog.Logger
	publish func(ctx context.Context, queue string, ms []drivers.Message) []drivers.Sent
	dropped atomic.Int64
	sending sync.WaitGroup
	// ctx ends one budget after close, whatever is left.
	ctx  context.Context
	stop context.CancelFunc

	bytes atomic.Int64      // payloads that are neither sent nor dropped
	hold  func(bytes int64) // counts them too

	mu      sync.Mutex
	pending chan *notice // nil once closed
}

func newSender(log *slog.Logger, publish func(context.Context, string, []drivers.Message) []drivers.Sent) *sender {
	s := &sender{log: log, publish: publish, hold: func(int64) {}, pending: make(chan *notice, maxPending)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	pending := s.pending
	s.sending.Go(func() { s.work(pending) })
	return s
}

// offer queues a notice, or drops it.
func (s *sender) offer(n notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(len(n.m.Payload))
	if held := s.bytes.Load(); held > 0 && held+size > maxBytes {
		s.drop(1, "the backlog is full")
		return
	}
	select {
	case s.pending <- &n: // blocks for ever once closed
		s.bytes.Add(size)
		s.hold(size)
	default:
		s.drop(1, "the backlog is full, or the host has stopped")
	}
}

func (s *sender) drop(n int, why string) {
	// Log at each power of two only, so that an outage does not fill the log.
	if old := s.dropped.Add(int64(n)) - int64(n); old == 0 || (old+int64(n))&^old > old {
		s.log.Warn("events dropped", logkey.Count, old+int64(n), logkey.Reason, why)
	}
}

func (s *sender) close() {
	s.mu.Lock()
	if s.pending != nil {
		close(s.pending)
		s.pending = nil
	}
	s.mu.Unlock()
	late := time.AfterFunc(budget, s.stop)
	s.sending.Wait()
	late.Stop()
	s.stop()
}

func (s *sender) work(pending <-chan *notice) {
	for n := range pending {
		batch := map[string][]drivers.Message{n.queue: {n.m}}
		for i := 1; i < batchSize; i++ {
			select {
			case n, ok := <-pending:
				if ok {
					batch[n.queue] = append(batch[n.queue], n.m)
					continue
				}
			default:
			}
			break
		}
		for queue, ms := range batch {
			s.send(queue, ms)
		}
	}
}

// send tries a batch for a while, each time only the messages that are not confirmed yet. They keep their ids, so
// that a reader can recognise a repeat. Messages that the broker never takes are dropped at once.
func (s *sender) send(queue string, ms []drivers.Message) {
	ctx, cancel := context.WithTimeout(s.ctx, budget)
	defer cancel()
	defer func(all []drivers.Message) {
		for _, m := range all {
			s.bytes.Add(-int64(len(m.Payload)))
			s.hold(-int64(len(m.Payload)))
		}
	}(ms)
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		left := ms[:0:0]
		var last error
		for i, sent := range s.publish(ctx, queue, ms) {
			switch {
			case sent.Err == nil:
			case drivers.Refused(sent.Err):
				s.drop(1, sent.Err.Error())
			default:
				left = append(left, ms[i])
				last = sent.Err
			}
		}
		if ms = left; len(ms) == 0 {
			return
		}
		if !clock.Sleep(ctx, wait) {
			s.drop(len(ms), last.Error())
			return
		}
	}
}
