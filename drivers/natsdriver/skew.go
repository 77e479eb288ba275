package natsdriver

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A value's expiry is written by one host and read by others. So both go by the clock of the server that leads the stream.

const (
	// minSkew is the smallest difference between the clocks that counts. A smaller one may be the time of a request.
	minSkew = time.Second
	// skewLasts is how long a measurement is used.
	skewLasts = time.Minute
)

// skew is how far the server's clock is ahead of this host's.
type skew struct {
	ahead    atomic.Int64 // in milliseconds
	measured atomic.Pointer[time.Time]
}

// note takes the server's time from an answer that was asked for at sent. Servers before 2.10 do not tell it.
func (k *skew) note(info *jetstream.StreamInfo, sent, received time.Time) {
	k.measured.Store(&received)
	var ahead time.Duration
	switch at := info.TimeStamp; {
	case at.IsZero():
	case at.Sub(received) > minSkew:
		ahead = at.Sub(received)
	case sent.Sub(at) > minSkew:
		ahead = at.Sub(sent)
	}
	k.ahead.Store(ahead.Milliseconds())
}

// claim reports whether the caller should measure again: the last measurement is old, or this host's clock was set since.
func (k *skew) claim(now time.Time) bool {
	last := k.measured.Load()
	if last == nil {
		return false
	}
	passed := now.Sub(*last)
	set := (now.Round(0).Sub(last.Round(0)) - passed).Abs() > minSkew
	return (passed > skewLasts || set) && k.measured.CompareAndSwap(last, new(now))
}

// own turns an expiry by the server's clock into one by this host's. Both are in Unix ms, and 0 means never.
func (k *skew) own(expires int64) int64 {
	if expires == 0 {
		return 0
	}
	return expires - k.ahead.Load()
}

// measureSkew renews the bucket's measurement if that is due.
func (b *bucket) measureSkew(ctx context.Context) {
	sent := time.Now()
	if !b.skew.claim(sent) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, minSkew)
	defer cancel()
	s, err := b.d.stream(ctx, b.stream)
	if err != nil { // the last measurement stays
		b.log.Debug("could not read the server's clock", slog.Any("error", err))
		return
	}
	b.skew.note(s.CachedInfo(), sent, time.Now())
}
