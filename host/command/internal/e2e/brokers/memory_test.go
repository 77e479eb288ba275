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
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/hosttest"
)

const smallHost = `
memory = "256MiB"
%s
[queues.q]
broker = "b"
retry = { max_attempts = 2, base = "200ms" }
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

// A host stays within its memory and a third more, while senders fill its queue and while it works off the backlog. In the mixed
// backlog, large messages come when the host expects small ones.
func TestBacklogWithinMemory(t *testing.T) {
	if runtime.GOOS != "linux" || testing.Short() {
		t.Skip("only Linux shows the peak of a process's memory, and the race detector takes memory of its own")
	}
	backlogs := map[string][]part{"mixed": {{2000, 1e3, "succeed"}, {40, 7e6, "succeed"}, {60, 1e6, "wait"}, {8, 7e6, "fail"}}}
	if sitetest.Soak() {
		for size, count := range map[int]int{1e3: 20_000, 1e5: 5000, 1e6: 600, 7e6: 80} {
			for _, job := range []string{"succeed", "fail", "wait"} {
				backlogs[fmt.Sprintf("%dKB-%s", size/1e3, job)] = []part{{count, size, job}}
			}
		}
	}
	for _, broker := range []string{"embedded", "nats", "redis", "postgres", "rabbitmq"} {
		t.Run(broker, func(t *testing.T) {
			for name, backlog := range backlogs {
				t.Run(name, func(t *testing.T) { drainWithinMemory(t, broker, backlog) })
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

func drainWithinMemory(t *testing.T, broker string, backlog []part) {
	s := sitetest.New(t, fmt.Sprintf(smallHost, brokerForLargeMessages(t, broker)))
	s.Write("handler.js", threeEnds)
	s.BuildFor("handler.js", "succeed", "fail", "wait")
	p := s.Start()
	for _, job := range []string{"succeed", "fail", "wait"} {
		s.AwaitLoaded(job)
	}
	s.Must("pause", "q", "--here")
	failing := 0
	for _, part := range backlog {
		part.send(t, s)
		if part.job == "fail" {
			failing += part.count
		}
	}
	filled := peakMiB(t, p)
	s.Must("resume", "q", "--here")
	hosttest.Eventually(t, 10*sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	hosttest.Eventually(t, sitetest.Patience, "a dead letter of each failing message", func() bool { return s.Queue("q").Dead == failing })
	peak := peakMiB(t, p)
	t.Logf("the peak is %d MiB after the sends, and %d MiB after the drain", filled, peak)
	if peak > 342 {
		t.Errorf("the peak is %d MiB, want at most 342", peak)
	}
	if lines := p.Find(3, "could not settle", "could not put", `"stalled"`, "lease lost"); len(lines) > 0 {
		t.Errorf("the log has %q", lines)
	}
	p.Stop()
}

// send sends the messages with many requests at a time.
func (p part) send(t *testing.T, s *sitetest.Site) {
	noise := make([]byte, p.size/4*3) // so that no broker compresses it
	rand.Read(noise)
	payload := base64.StdEncoding.AppendEncode(nil, noise)
	client := s.Client()
	plain := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(s.Dir, "data", "guesthand.sock"))
	}}}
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
