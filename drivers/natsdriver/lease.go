package natsdriver

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A consumer has one lease for all hosts, its ack_wait. The server applies a shorter lease at once, even to messages
// that other hosts hold and renew by the old lease. So a host that wants a shorter lease first announces the new lease
// in the consumer's metadata. All hosts read the metadata several times during a lease, and renew by the shorter of the
// two leases. When a whole old lease has passed, the host that wants the new lease sets ack_wait.

// metaLease is the key of the announced lease in a consumer's metadata. The value is a Go duration.
const metaLease = "guesthand-lease"

// leaseCheck is the longest time between two checks of the consumer's lease.
const leaseCheck = 5 * time.Second

// lease knows how long the leases of a consumer's deliveries last, and changes that time to the configured one.
type lease struct {
	*scope
	tally   *tally
	session *session // nil without a journal

	// The setup and the maintenance write these two durations, and all parts read them.
	ackWait atomic.Int64 // see length
	renewBy atomic.Int64 // see renewal

	// Only the maintenance uses these fields.
	checked   time.Time     // when the consumer was last read
	announced time.Duration // the shorter lease that was announced then, or 0
	since     time.Time     // when that announcement was first seen
}

func newLease(sc *scope, tally *tally, session *session) *lease {
	ls := &lease{scope: sc, tally: tally, session: session}
	ls.ackWait.Store(int64(sc.o.Lease))
	return ls
}

// length returns how long the server waits for a settlement before it delivers a message again.
func (ls *lease) length() time.Duration { return time.Duration(ls.ackWait.Load()) }

// renewal returns the lease by which hosts must plan their renewals: length, or a shorter lease that a host has
// announced. It is 0 until the consumer has been read.
func (ls *lease) renewal() time.Duration { return time.Duration(ls.renewBy.Load()) }

// reported returns the lease for drivers.Info.
func (ls *lease) reported() time.Duration { return cmp.Or(ls.renewal(), ls.o.Lease) }

// leaseOf returns the consumer's lease. If the consumer has back-off times, the server uses them in place of ack_wait,
// so the shortest time counts.
func leaseOf(c jetstream.ConsumerConfig) time.Duration {
	lease := c.AckWait
	for _, b := range c.BackOff {
		lease = min(lease, b)
	}
	if lease <= 0 {
		lease = defaultLease
	}
	return lease
}

// announced returns the shorter lease that a host has announced, 0 for none.
func announced(c jetstream.ConsumerConfig) time.Duration {
	d, err := time.ParseDuration(c.Metadata[metaLease])
	if err != nil || d <= 0 || d >= c.AckWait {
		return 0
	}
	return d
}

// adopt takes over the consumer's lease. If a host has announced a shorter lease, renewals follow the shorter lease.
func (ls *lease) adopt(c jetstream.ConsumerConfig) {
	has := leaseOf(c)
	renewBy := has
	a := announced(c)
	if a > 0 {
		renewBy = min(has, a)
	}
	ls.ackWait.Store(int64(has))
	old := time.Duration(ls.renewBy.Swap(int64(renewBy)))
	if old != 0 && old != renewBy {
		ls.log.Info("the lease of this queue has changed", slog.Duration("from", old), slog.Duration("to", renewBy))
	}
}

// needsChange reports whether guesthand created the consumer, and the configured lease differs from the consumer's
// present or announced lease.
func (ls *lease) needsChange(c jetstream.ConsumerConfig) bool {
	has := c.AckWait
	a := announced(c)
	if a > 0 {
		has = a
	}
	return ours(c.Metadata) && len(c.BackOff) == 0 && has != ls.o.Lease
}

// setLease sets the consumer's lease to the configured lease. If announce is true and the configured lease is shorter,
// setLease only announces it.
func (ls *lease) setLease(ctx context.Context, c jetstream.ConsumerConfig, announce bool,
) (*jetstream.ConsumerInfo, error) {
	had := c.AckWait
	c.Metadata = maps.Clone(c.Metadata)
	if announce && ls.o.Lease < c.AckWait {
		c.Metadata[metaLease] = ls.o.Lease.String()
	} else {
		delete(c.Metadata, metaLease)
		c.AckWait = ls.o.Lease
	}
	cons, err := ls.d.js.UpdateConsumer(ctx, ls.n.stream, c)
	if err != nil {
		return nil, fmt.Errorf("set the lease of consumer %s: %w", ls.n.consumer, err)
	}
	// The answer to the update may describe the consumer as it was before.
	info, err := cons.Info(ctx)
	if err != nil {
		return nil, fmt.Errorf("consumer %s: %w", ls.n.consumer, err)
	}
	if info.NumAckPending > 0 && info.Config.AckWait != had {
		if err := ls.delayAgain(ctx, info); err != nil {
			ls.log.Warn("delayed messages may come late by the difference between the old lease and the new one",
				slog.Duration("old", had), slog.Duration("new", info.Config.AckWait), slog.Any("error", err))
		}
	}
	return info, nil
}

// delayAgain sends the delay of each delayed message again after the lease has changed. The server stores a delay
// relative to the end of the lease, so a change of the lease shifts every delay.
func (ls *lease) delayAgain(ctx context.Context, c *jetstream.ConsumerInfo) error {
	type waiting struct {
		reply string
		until time.Time
	}
	var ws []waiting
	now := time.Now()
	alone := ls.isOnlyReader()
	o := scanOptions{stream: ls.tally.stream, filter: ls.tally.prefix + ">", from: 1, headersOnly: true}
	err := ls.d.scan(ctx, o, func(m jetstream.Msg, _ *jetstream.MsgMetadata) bool {
		seq, stamp, isTally := strings.Cut(strings.TrimPrefix(m.Subject(), ls.tally.prefix), ".")
		ms, err := strconv.ParseInt(m.Headers().Get(headerNotBefore), 10, 64)
		until := time.UnixMilli(ms + 1)
		// A message that was put back without a delay is affected too. But another worker may have that message by now,
		// so it is included only if there is no other worker.
		if isTally && (alone || err == nil && until.After(now)) {
			// The server finds the message by its stream sequence. The other numbers in the subject only have to be
			// plausible.
			reply := fmt.Sprintf("$JS.ACK.%s.%s.1.%s.%d.%s.0", ls.n.stream, ls.n.consumer, seq, c.Delivered.Consumer,
				stamp)
			ws = append(ws, waiting{reply, until})
		}
		return true
	})
	if err != nil {
		return err
	}
	return inParallel(len(ws), func(i int) error {
		return ls.d.putBack(ctx, ws[i].reply, time.Until(ws[i].until))
	})
}

// isOnlyReader reports whether no worker can have messages of this consumer: the server is in this process, this
// queue is just being opened, and no other queue uses the consumer.
func (ls *lease) isOnlyReader() bool {
	if ls.session == nil || ls.inc.Load() != nil {
		return false
	}
	ls.d.mu.Lock()
	defer ls.d.mu.Unlock()
	return ls.session.refs == 1
}

// watchLease adopts a lease that another host or a tool has set. It also sets the lease that this host has announced,
// as soon as all hosts must have read the announcement.
func (ls *lease) watchLease() error {
	now := time.Now()
	if now.Sub(ls.checked) < min(ls.renewal()/3, leaseCheck) || !ls.d.nc.IsConnected() {
		return nil
	}
	ls.checked = now
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	cons, err := ls.d.consumer(ctx, ls.n.stream, ls.n.consumer)
	if (err != nil && ctx.Err() == nil) || (err == nil && cons.CachedInfo().Created.UnixNano() != ls.inc.Load().consumer) {
		ls.noteTrouble() // a host without a free slot has no open request, and hears nothing else of it
	}
	if err != nil {
		return err
	}
	c := cons.CachedInfo().Config
	ls.adopt(c)
	a := announced(c)
	if a != ls.announced {
		ls.announced = a
		ls.since = now
	}
	if ls.announced != ls.o.Lease || !ls.mayConfigure() || now.Sub(ls.since) < c.AckWait {
		return nil
	}
	info, err := ls.setLease(ctx, c, false)
	if err == nil {
		ls.adopt(info.Config)
	}
	return err
}
