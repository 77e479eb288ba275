package cfdriver

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// counter answers all requests, and counts them.
type counter struct{ n int }

func (c *counter) RoundTrip(*http.Request) (*http.Response, error) {
	c.n++
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// An endless replay and a dashboard with 20 queues together stay below Cloudflare's 1,200 calls in five minutes.
func TestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := &counter{}
		b := newBudget(sent)
		call := func() {
			res, err := b.RoundTrip(httptest.NewRequest(http.MethodPost, "/messages/batch", nil))
			if err != nil || res.Body.Close() != nil {
				t.Fatal(err)
			}
		}
		f := figures{fresh: allowance{burst: figuresBurst, every: lastPoll}, last: map[string]figure{},
			read: func(context.Context, string) (metrics, error) { call(); return metrics{}, nil }}
		replays := 0
		for end := time.Now().Add(5 * time.Minute); time.Now().Before(end) && sent.n <= 1200; replays++ {
			if err := b.awaitReplay(t.Context()); err != nil {
				t.Fatal(err)
			}
			call()
			for queue := range 40 {
				if _, err := f.get(t.Context(), string(rune('A'+queue)), 10*lastPoll); err != nil {
					t.Fatal(err)
				}
			}
		}
		if sent.n > 1100 || replays < 800 {
			t.Errorf("%d calls, %d of them replays", sent.n, replays)
		}
	})
}
