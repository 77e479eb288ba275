package cfdriver

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// Cloudflare allows a user 1,200 calls in five minutes, apart from pulls and acknowledgements. After that it refuses
// them for five minutes, retries and dead letters included. So the calls that can wait leave room: replays take at
// most 900 in that time, and figures about 200.
const (
	replayBurst = 600
	replayEvery = time.Second
	// refusedTries is how often a call is sent at most, if Cloudflare asks for pauses that fit into its timeout.
	refusedTries = 3
)

// allowance is a token bucket that begins full. Its methods may be called concurrently.
type allowance struct {
	burst int
	every time.Duration

	mu   sync.Mutex
	full time.Time // when all tokens are back
}

// wait returns how long it takes until there is a token. a.mu is held.
func (a *allowance) wait() time.Duration {
	if now := time.Now(); a.full.Before(now) {
		a.full = now
	}
	return max(0, time.Until(a.full)-time.Duration(a.burst-1)*a.every)
}

// take takes a token if there is one.
func (a *allowance) take() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.wait() > 0 {
		return false
	}
	a.full = a.full.Add(a.every)
	return true
}

// budget sends a client's requests, and keeps Cloudflare's limit on calls. Its methods may be called concurrently.
type budget struct {
	next  http.RoundTripper
	calls allowance // all counted calls take from it, but only replays wait for it

	mu       sync.Mutex
	blocked  time.Time // no counted call before this time, as Cloudflare has asked
	replayed time.Time // when the last replay that had to wait may go
}

func newBudget(next http.RoundTripper) *budget {
	return &budget{next: next, calls: allowance{burst: replayBurst, every: replayEvery}}
}

// awaitReplay waits until a replay may be sent. Replays go on slowly even if other calls take all tokens.
func (b *budget) awaitReplay(ctx context.Context) error {
	b.calls.mu.Lock()
	spent := b.calls.wait() > 0
	b.calls.mu.Unlock()
	if !spent {
		return nil
	}
	b.mu.Lock()
	if now := time.Now(); b.replayed.Before(now.Add(-replayEvery)) {
		b.replayed = now
	}
	b.replayed = b.replayed.Add(replayEvery)
	wait := time.Until(b.replayed)
	b.mu.Unlock()
	if !connect.Sleep(ctx, wait) {
		return ctx.Err()
	}
	return nil
}

// RoundTrip implements http.RoundTripper. A call that Cloudflare refuses for its limit has done nothing, so it is
// safe to send it again.
func (b *budget) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/messages/pull") || strings.HasSuffix(r.URL.Path, "/messages/ack") {
		return b.next.RoundTrip(r)
	}
	for try := 1; ; try++ {
		if err := b.awaitUnblocked(r.Context()); err != nil {
			if r.Body != nil {
				_ = r.Body.Close() // it is in memory
			}
			return nil, err
		}
		b.calls.take()
		res, err := b.next.RoundTrip(r)
		if err != nil || res.StatusCode != http.StatusTooManyRequests || retryAfter(res) == 0 {
			return res, err
		}
		b.mu.Lock()
		b.blocked = time.Now().Add(retryAfter(res))
		b.mu.Unlock()
		if try == refusedTries || r.Body != nil && r.GetBody == nil {
			return res, nil
		}
		_ = res.Body.Close() // the status says enough
		if r = r.Clone(r.Context()); r.Body != nil {
			if r.Body, err = r.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// awaitUnblocked waits for the end of the pause that Cloudflare has asked for. If that would take more than half of
// the call's time, it returns Cloudflare's refusal instead.
func (b *budget) awaitUnblocked(ctx context.Context) error {
	b.mu.Lock()
	wait := time.Until(b.blocked)
	b.mu.Unlock()
	if wait <= 0 {
		return nil
	}
	if end, ok := ctx.Deadline(); ok && wait > time.Until(end)/2 {
		return &refusal{status: http.StatusTooManyRequests, after: wait, text: fmt.Sprintf(
			"Cloudflare answers 429 Too Many Requests for another %s: it allows 1,200 calls in five minutes",
			wait.Round(time.Second))}
	}
	if !connect.Sleep(ctx, wait) {
		return ctx.Err()
	}
	return nil
}

// retryAfter returns the pause that an answer asks for, at most an hour; 0 for none.
func retryAfter(res *http.Response) time.Duration {
	s, err := strconv.Atoi(res.Header.Get("Retry-After"))
	if err != nil {
		return 0
	}
	return time.Duration(max(0, min(s, 3600))) * time.Second
}
