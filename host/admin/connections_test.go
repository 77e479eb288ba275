package admin_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// maximum is how many connections an address has at once.
const maximum = 256

// serveLimited answers for h on an address with the limit on connections.
func serveLimited(tb testing.TB, h admin.Host, token string) (address string) {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		s := admin.NewServer(h, config.Admin{Token: config.Secret(token)}, slog.New(slog.DiscardHandler))
		done <- s.Serve(ctx, admin.LimitConnections(l))
	}()
	tb.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			tb.Errorf("serve: %v", err)
		}
	})
	return l.Addr().String()
}

// produce sends messages from so many producers at once, each over connections of its own. On a busy machine, a
// producer can be so late that the host takes its connection for idle. So a few messages may be sent again;
// produce returns how many.
func produce(tb testing.TB, address string, producers, each int) (repeated int) {
	var working sync.WaitGroup
	var again atomic.Int64
	for range producers {
		working.Go(func() {
			transport := &http.Transport{}
			defer transport.CloseIdleConnections()
			client := http.Client{Transport: transport}
			for range each {
				err := post(&client, "http://"+address+"/v1/queues/q/jobs/j")
				if _, cut := errors.AsType[*url.Error](err); cut && again.Add(1) <= int64(producers/4) {
					err = post(&client, "http://"+address+"/v1/queues/q/jobs/j")
				}
				if err != nil {
					tb.Error(err)
					return
				}
			}
		})
	}
	working.Wait()
	return int(again.Load())
}

func post(c *http.Client, to string) error {
	res, err := c.Post(to, "text/plain", strings.NewReader("x"))
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, res.Body)
	if res.StatusCode != http.StatusAccepted {
		err = errors.Join(err, errors.New(res.Status))
	}
	return errors.Join(err, res.Body.Close())
}

// slowBroker confirms no message until confirm is closed.
type slowBroker struct {
	*fake
	sending atomic.Int64
	confirm chan struct{}
}

func (s *slowBroker) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	s.sending.Add(1)
	<-s.confirm
	return s.fake.Send(ctx, queue, ms)
}

// Producers beyond the limit get their answer when others have theirs, however long the broker takes.
func TestProducersWaitForTheirTurn(t *testing.T) {
	h := &slowBroker{fake: &fake{}, confirm: make(chan struct{})}
	address := serveLimited(t, h, "")
	var producing sync.WaitGroup
	repeated := 0
	producing.Go(func() { repeated = produce(t, address, maximum+100, 3) })
	hosttest.Eventually(t, time.Minute, "all connections to be in use", func() bool { return h.sending.Load() == maximum })
	time.Sleep(1500 * time.Millisecond) // longer than an idle connection is kept
	if n := h.sending.Load(); n != maximum {
		t.Errorf("%d requests at once", n)
	}
	close(h.confirm)
	producing.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if extra := len(h.sent) - 3*(maximum+100); extra < 0 || extra > repeated {
		t.Errorf("%d messages, of which %d were sent again", len(h.sent), repeated)
	}
}

// Clients that only hold connections do not keep out a health probe, even in the middle of a request.
func TestSilentClientsMakeRoom(t *testing.T) {
	for name, sent := range map[string]string{
		"nothing":     "",
		"half a body": "POST /v1/queues/q/jobs/job HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nhalf",
	} {
		t.Run(name, func(t *testing.T) {
			address := serveLimited(t, &fake{}, "")
			for range maximum {
				c, err := net.Dial("tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := io.WriteString(c, sent); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			if status, answer := request(t, "GET", "http://"+address+"/healthz", "", nil); status != http.StatusOK {
				t.Errorf("%d %s", status, answer)
			}
			if took := time.Since(began); took > 20*time.Second {
				t.Errorf("the probe waited for %s", took)
			}
		})
	}
}

// Strangers who send a byte now and then do not keep out a health probe.
func TestSlowStrangersMakeRoom(t *testing.T) {
	for name, sent := range map[string]string{
		"a refused body": "POST /v1/queues/q/jobs/job HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000\r\n\r\n",
		"a probe's body": "GET /healthz HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			address := serveLimited(t, &fake{}, "secret")
			var sending sync.WaitGroup
			defer sending.Wait()
			for range maximum {
				c, err := net.Dial("tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				sending.Go(func() {
					for _, err := io.WriteString(c, sent); err == nil; _, err = io.WriteString(c, "x") {
						time.Sleep(200 * time.Millisecond)
					}
				})
			}
			probe := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
			res, err := probe.Get("http://" + address + "/healthz")
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
		})
	}
}

// BenchmarkProducers measures what one message costs while so many producers send at once.
func BenchmarkProducers(b *testing.B) {
	for _, n := range []int{100, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			address := serveLimited(b, &fake{}, "")
			const each = 5
			messages := 0
			before := hosttest.CPUTime()
			for b.Loop() {
				produce(b, address, n, each)
				messages += n * each
			}
			b.ReportMetric(float64((hosttest.CPUTime()-before).Microseconds())/float64(messages), "cpu-us/message")
		})
	}
}
