package brokers_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const smallHost = `
memory = "256MiB"
%s
[queues.q]
broker = "b"
retry = { max_attempts = %d, base = "200ms", max = "200ms" }
[admin]
listen = "none"
`

const threeEnds = `
export default async (message) => {
  const size = message.text.length;
  if (message.job === "fail") throw new Error("no server for " + size + " bytes");
  if (message.job === "wait") await new Promise((resolve) => setTimeout(resolve, size < 10000 ? 5 : 200));
  return size;
};
`

// part is a number of messages in a backlog, which have the same size and job.
type part struct {
	count, size int
	job         string
}

// backlog is what a host works off.
type backlog struct {
	parts    []part
	attempts int
	// running is true if the queue is not paused while senders fill it.
	running bool
	// watched is true if status runs throughout, and all readers of dead letters run at the end.
	watched bool
	only    []string // the brokers; nil: all
}

// A host stays within its memory and a third more, while senders fill its queue and while it works off the backlog. In the mixed
// backlog, large messages come when the host expects small ones. The same goes for the readers of dead letters. A backlog that is
// retried stays in the broker, which may be in the host's process.
func TestBacklogWithinMemory(t *testing.T) {
	if runtime.GOOS != "linux" || testing.Short() {
		t.Skip("only Linux shows the peak of a process's memory, and the race detector takes memory of its own")
	}
	mixed := []part{{2000, 1e3, "succeed"}, {40, 7e6, "succeed"}, {60, 1e6, "wait"}, {8, 7e6, "fail"}}
	backlogs := map[string]backlog{
		"mixed": {parts: mixed, attempts: 2},
		"dead": {parts: []part{{300, 10, "fail"}, {130, 2e6, "fail"}}, attempts: 1, running: true, watched: true,
			only: []string{"embedded", "redis"}},
		"retries": {parts: []part{{1600, 250e3, "fail"}}, attempts: 3, running: true, only: []string{"embedded"}},
	}
	if sitetest.Soak() {
		for size, count := range map[int]int{1e3: 20_000, 1e5: 5000, 1e6: 600, 7e6: 80} {
			for _, job := range []string{"succeed", "fail", "wait"} {
				backlogs[fmt.Sprintf("%dKB-%s", size/1e3, job)] = backlog{parts: []part{{count, size, job}}, attempts: 2}
			}
		}
		growing := []part{{300, 10, "fail"}, {100, 2e6, "fail"}, {40, 7e6, "fail"}}
		backlogs["dead"] = backlog{parts: growing, attempts: 1, running: true, watched: true}
		backlogs["retries"] = backlog{parts: []part{{2000, 250e3, "fail"}}, attempts: 5, running: true, watched: true, only: []string{"embedded"}}
	}
	for _, broker := range []string{"embedded", "nats", "redis", "postgres", "rabbitmq"} {
		t.Run(broker, func(t *testing.T) {
			for name, b := range backlogs {
				if b.only == nil || slices.Contains(b.only, broker) {
					t.Run(name, func(t *testing.T) { drainWithinMemory(t, broker, b) })
				}
			}
		})
	}
}

func brokerForLargeMessages(t *testing.T, broker string) string {
	if broker == "nats" {
		return fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", natstest.StartWith(t, natstest.Options{Config: "max_payload: 8MB"}).URL)
	}
	return sitetest.EveryBroker[broker].Start(t)
}

func drainWithinMemory(t *testing.T, broker string, b backlog) {
	s := sitetest.New(t, fmt.Sprintf(smallHost, brokerForLargeMessages(t, broker), b.attempts))
	s.Write("handler.js", threeEnds)
	s.BuildFor("handler.js", "succeed", "fail", "wait")
	p := s.Start()
	for _, job := range []string{"succeed", "fail", "wait"} {
		s.AwaitLoaded(job)
	}
	if !b.running {
		s.Must("pause", "q", "--here")
	}
	stopWatching := func() {}
	if b.watched {
		stopWatching = watchStatus(t, s)
		defer stopWatching()
	}
	failing := 0
	for _, part := range b.parts {
		part.send(t, s)
		if part.job == "fail" {
			failing += part.count
		}
	}
	filled := peakMiB(t, p)
	if !b.running {
		s.Must("resume", "q", "--here")
	}
	hosttest.Eventually(t, 10*sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	hosttest.Eventually(t, sitetest.Patience, "a dead letter of each failing message", func() bool { return s.Queue("q").Dead == failing })
	drained := peakMiB(t, p)
	if b.watched {
		readDeadLetters(t, s, failing, broker != "rabbitmq")
	}
	peak := peakMiB(t, p)
	t.Logf("the peak is %d MiB after the sends, %d MiB after the drain, and %d MiB at the end", filled, drained, peak)
	if peak > 342 {
		t.Errorf("the peak is %d MiB, want at most 342", peak)
	}
	if lines := p.Find(3, "could not settle", "could not put", `"stalled"`, "lease lost"); len(lines) > 0 {
		t.Errorf("the log has %q", lines)
	}
	stopWatching()
	p.Stop()
}

// watchStatus asks what the command status and the dashboard ask, again and again until stop is called.
func watchStatus(t *testing.T, s *sitetest.Site) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	client := socketClient(s)
	watching.Go(func() {
		defer client.CloseIdleConnections()
		for range clock.Every(ctx, 100*time.Millisecond) {
			for _, path := range []string{"/v1/problems", "/v1/overview"} {
				if err := get(client, path); err != nil {
					t.Error(err)
					return
				}
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// readDeadLetters lets many readers look at the dead letters at once, and then drops the letters. A broker that cannot browse shows
// only a part of them, and reads that part again for each reader.
func readDeadLetters(t *testing.T, s *sitetest.Site, count int, browses bool) {
	client := socketClient(s)
	defer client.CloseIdleConnections()
	var readers errgroup.Group
	if browses {
		for range 4 {
			readers.Go(func() error { return get(client, "/v1/causes") })
			readers.Go(func() error { return get(client, "/v1/queues/q/dead?limit=1000") })
			readers.Go(func() error { return get(client, "/v1/queues/q/dead?limit=1000") })
		}
	}
	s.Says("status", 1, "dead letters")
	if err := readers.Wait(); err != nil {
		t.Error(err)
	}
	for left := count; left > 0; left = s.Queue("q").Dead {
		s.Must("dead", "drop", "q", "--job", "fail")
		if now := s.Queue("q").Dead; now > 0 && (browses || now == left) {
			t.Fatalf("a drop of all has left %d of %d dead letters", now, left)
		}
	}
}

func socketClient(s *sitetest.Site) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(s.Dir, "data", "guesthand.sock"))
	}}}
}

func get(client *http.Client, path string) error {
	res, err := client.Get("http://localhost" + path)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil || res.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s, %v", path, res.Status, err)
	}
	return nil
}

// send sends the messages with many requests at a time.
func (p part) send(t *testing.T, s *sitetest.Site) {
	noise := make([]byte, p.size/4*3) // so that no broker compresses it
	rand.Read(noise)
	payload := base64.StdEncoding.AppendEncode(nil, noise)
	client := s.Client()
	plain := socketClient(s)
	defer plain.CloseIdleConnections()
	var senders errgroup.Group
	senders.SetLimit(16)
	for left := p.count; left > 0; {
		ms := slices.Repeat([]drivers.Message{{Job: p.job, Payload: payload}}, min(left, max(1, 100_000/p.size)))
		left -= len(ms)
		inJSON := len(ms) > 1 || left < 3 // large messages take far longer that way, and more of the host's memory
		senders.Go(func() error {
			if inJSON {
				sent, err := client.Send(t.Context(), "q", ms)
				return errors.Join(err, drivers.FirstError(sent))
			}
			res, err := plain.Post("http://localhost/v1/queues/q/jobs/"+p.job, "text/plain", bytes.NewReader(payload))
			if err != nil {
				return err
			}
			defer res.Body.Close()
			if answer, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusAccepted {
				return fmt.Errorf("send: %s %s, %v", res.Status, answer, err)
			}
			return nil
		})
	}
	if err := senders.Wait(); err != nil {
		t.Fatal(err)
	}
}

func peakMiB(t *testing.T, p *sitetest.Process) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)[1]))
	if err != nil {
		t.Fatal(err)
	}
	return kib >> 10
}
