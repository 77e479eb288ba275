package webhooks

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// plainQueue drops no duplicates.
type plainQueue struct{ drivers.Queue }

func (plainQueue) Info() drivers.Info { return drivers.Info{} }

func newStore(t *testing.T, maxKeys int) feature.Bucket {
	d := checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { checktest.OK(t, "closing the store", d.Close(context.Background())) })
	return checktest.Must(d.OpenBucket(t.Context(), drivers.BucketOptions{Name: Bucket.Name, MaxKeys: maxKeys}))(t).(feature.Bucket)
}

// openPlain returns a host whose broker has no keys, and answers with send.
func openPlain(t *testing.T, store feature.Bucket, send func(drivers.Message) error) *Webhooks {
	c := checktest.Must(parse("verify = 'github'", "key"))(t)
	c.Data = t.TempDir()
	site := &feature.Site{Config: func() *config.Config { return c }, Log: slog.New(slog.DiscardHandler), Stores: feature.NewBoard(stores),
		Owners: func(string) ownership.Owner { return ownership.Owner{} },
		Queue:  func(context.Context, string) (drivers.Queue, error) { return plainQueue{}, nil },
		Bucket: func(string, drivers.BucketOptions) feature.Bucket { return store },
		Host: &feature.Host{Leftovers: feature.Leftovers{Dead: func(context.Context, string) (drivers.DeadLetters, error) {
			return nil, drivers.ErrUnsupported
		}}},
		Send: func(ctx context.Context, _ string, ms []drivers.Message) ([]drivers.Sent, error) {
			checktest.Equal(t, "the key for a broker without keys", ms[0].Key, "")
			return []drivers.Sent{{ID: ms[0].ID, Err: send(ms[0])}}, ctx.Err()
		}}
	part := checktest.Must(open(t.Context(), site))(t)
	var running sync.WaitGroup
	running.Go(func() { checktest.OK(t, "Run()", part.Run(t.Context())) })
	t.Cleanup(running.Wait)
	return part.Value.(*Webhooks)
}

// request is one whose provider has hung up.
func request(id, body string) *api.Request {
	gone, hangUp := context.WithCancel(context.Background())
	hangUp()
	r := &api.Request{Request: httptest.NewRequestWithContext(gone, http.MethodPost, "/", strings.NewReader(body)), Writer: httptest.NewRecorder()}
	r.SetPathValue("webhook", "w")
	r.Header.Set("X-GitHub-Delivery", id)
	r.Header.Set("X-Hub-Signature-256", "sha256="+hex.EncodeToString(sum("sha256", "key", body)))
	return r
}

func TestWhatABrokerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failure error
		w, began := openPlain(t, newStore(t, 0), func(drivers.Message) error { return failure }), time.Now()
		for _, tc := range []struct {
			cut     bool
			failure error
			want    string
		}{
			{false, drivers.ErrTooLarge, tooLarge.text + " close"},
			{false, drivers.ErrFull, notStored.text + " close"},
			{true, nil, "unexpected EOF close"},
			{false, nil, "<nil> "},
		} {
			r := request("e", "")
			if failure = tc.failure; tc.cut {
				r.Body = io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))
			}
			_, err := serve(w, r)
			checktest.Equal(t, "the error and the header Connection", fmt.Sprint(err, " ", r.Writer.Header().Get("Connection")), tc.want)
		}
		checktest.Equal(t, "how long the tries have waited for each other", time.Since(began), 0)
	})
}

func TestHostsTakeTurnsAtABrokerWithoutKeys(t *testing.T) {
	for firstTakes, want := range map[time.Duration]int32{time.Second: 1, 2 * turnTime: 2} { // the second stands for a host that has died
		synctest.Test(t, func(t *testing.T) {
			var sends, confirmed atomic.Int32
			store := newStore(t, 0)
			var repeats sync.WaitGroup
			for i := range 5 {
				w := openPlain(t, store, func(drivers.Message) error {
					if sends.Add(1) == 1 {
						time.Sleep(firstTakes)
					}
					confirmed.Add(1)
					return nil
				})
				repeats.Go(func() {
					answer, err := serve(w, request("e", fmt.Sprint(i)))
					checktest.OK(t, "serve()", err)
					checktest.Equal(t, "the id, and whether the broker has a message", []any{answer.(Received).ID, confirmed.Load() > 0}, []any{"e", true})
				})
			}
			repeats.Wait()
			checktest.Equal(t, "the messages", sends.Load(), want)
		})
	}
}

func TestFullStoreKeepsItsIDsAndLosesNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := ""
		w := openPlain(t, newStore(t, 1), func(m drivers.Message) error { sent += m.ID; return nil })
		for _, id := range []string{"a", "b", "a", "b"} {
			checktest.Must(serve(w, request(id, "")))(t)
			time.Sleep(time.Second)
		}
		checktest.Equal(t, "the messages", sent, "abb")
		checktest.Equal(t, "the problem", w.site.Stores.Problems()[0].Count, 2)
	})
}

func TestLargeBodyWaitsOnTheDiskUntilItIsVerified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var atOnce atomic.Int32
		body := strings.Repeat("0123456789", 10_000)
		w := openPlain(t, newStore(t, 0), func(m drivers.Message) error {
			checktest.Equal(t, "the payload, and the bodies in memory", []any{string(m.Payload) == body, atOnce.Add(1)}, []any{true, int32(1)})
			time.Sleep(time.Second)
			atOnce.Add(-1)
			return nil
		})
		spare := w.spare
		w.roomSize, w.room, w.spare = 1000, semaphore.NewWeighted(1000), semaphore.NewWeighted(1000)
		var all sync.WaitGroup
		for _, id := range []string{"a", "b"} {
			all.Go(func() { checktest.Must(serve(w, request(id, body)))(t) })
		}
		all.Wait()

		a := &arrival{digest: sha256.New(), proof: &proof{}, spare: w.spare, dir: t.TempDir(), maximum: 1 << 20}
		defer a.close()
		checktest.OK(t, "readFrom()", a.readFrom(strings.NewReader(body)))
		checktest.Equal(t, "the bytes in memory", len(a.small), 0)

		w.site.Config().Data = filepath.Join(t.TempDir(), "absent")
		_, err := serve(w, request("c", body))
		checktest.Equal(t, "the answer without a disk", fmt.Sprint(err), notStored.text)
		w.spare = spare
		checktest.Must(serve(w, request("c", body)))(t) // the spare memory takes it
	})
}

func TestBrokerWithoutAStoreGetsAWarning(t *testing.T) {
	const text = "brokers.b.driver = 'bare'\nqueues.q.broker = 'b'\nwebhooks.w = { queue = 'q', job = 'j', secret = 'env:S', verify = 'stripe'"
	for more, want := range map[string]bool{"}": true, ", id = 'none' }": false, ", remember = 'none' }": false} {
		c := checktest.Must(config.Parse("config.toml", []byte(text+more), func(string) (string, bool) { return "key", true },
			[]*drivers.Kind{{Name: "bare"}}, settings))(t)
		checktest.Equal(t, "there is a warning with "+more, strings.Contains(fmt.Sprint(c.Warnings), "repeats of an event run again"), want)
	}
}

func TestSettingsOfAWebhook(t *testing.T) {
	checktest.Equal(t, "the defaults", mustParse(t, "verify = 'hmac'\nsignature = 'X-Mac'\nheaders = ['X-Kind']", "key"),
		&hook{Name: "w", Queue: "q", Job: "j", Verify: "hmac", Secret: "key", Signature: "X-Mac", Hash: "sha256", MaxSize: 1 << 20,
			Signed: "{body}", Remember: 7 * 24 * time.Hour, Headers: []string{"Content-Type", "Content-Encoding", "X-Kind", "X-Mac"}, Rate: config.Rate{N: 1000, Per: time.Second}})
	const other = "verify = 'github'\n[webhooks.%s]\nverify = 'github'\nsecret = 'env:S'\n%s"
	for lines, want := range map[string]string{
		"verify = 'github'\nsignature = 'X-Mac'":               `only for verify = "hmac"`,
		"signature = 'X-Mac'":                                  "has no verify",
		"verify = 'github'\nheaders = ['a b']":                 "is not a provider's header",
		"verify = 'github'\nmax_size = '1023B'":                "max_size",
		fmt.Sprintf(other, "'a b'", "queue = 'q'\njob = 'j'"):  "is not a name for a webhook",
		fmt.Sprintf(other, "x", "queue = 'absent'\njob = 'j'"): "absent",
		fmt.Sprintf(other, "x", "job = 'j'"):                   "has no queue",
		fmt.Sprintf(other, "x", "queue = 'q'"):                 "has no job",
		"verify = 'standard'":                                  "whsec_",
	} {
		if _, err := parse(lines, "whsec_"); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: %v; want only %q", lines, err, want)
		}
	}
}

func TestWebhooksNeedAListener(t *testing.T) {
	for admin, want := range map[string]bool{"listen = 'none'": true, "listen = '127.0.0.1:7070'": false,
		"listen = 'none'\nwebhook_listen = '127.0.0.1:7071'": false} {
		c := checktest.Must(parse("verify = 'github'\n[admin]\n"+admin, "key"))(t)
		checktest.Equal(t, "there is a warning with "+admin,
			strings.Contains(fmt.Sprint(c.Warnings), "no provider can reach this host"), want)
	}
}

func TestDuplicateThatTheBrokerDoesNotNameKeepsItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, sends := openPlain(t, newStore(t, 0), nil), 0
		w.site.Send = func(context.Context, string, []drivers.Message) ([]drivers.Sent, error) {
			sends++
			return []drivers.Sent{{Duplicate: true}}, nil
		}
		for range 2 {
			checktest.Equal(t, "the answer", checktest.Must(serve(w, request("e", "")))(t), any(Received{ID: "e", Duplicate: true}))
		}
		checktest.Equal(t, "the sends", sends, 1)
	})
}

func TestSlowSearchForADeadLetterDoesNotHoldUpTheAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := openPlain(t, newStore(t, 0), func(drivers.Message) error { return nil })
		w.site.Host.Leftovers.Dead = func(ctx context.Context, _ string) (drivers.DeadLetters, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		checktest.Must(serve(w, request("e", "")))(t)
		began := time.Now()
		checktest.Must(serve(w, request("e", "")))(t)
		checktest.OK(t, "close()", w.close(t.Context()))
		checktest.Between(t, "the time of the answer and of the stop", time.Since(began), replayWait, 3*time.Second)
	})
}
