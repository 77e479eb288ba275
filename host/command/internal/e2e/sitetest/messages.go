package sitetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Soak reports whether tests may take minutes.
func Soak() bool { return os.Getenv("GUESTHAND_SOAK") != "" }

// SendAll sends messages through the API, which is faster than the command.
func (s *Site) SendAll(queue string, ms []drivers.Message) {
	s.T.Helper()
	sent, err := s.Client().Send(s.T.Context(), queue, ms)
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		s.T.Fatal(err)
	}
}

// Depth returns the number of unfinished messages. If the broker cannot count them, it asks again.
func (s *Site) Depth(queue string) (n int) {
	s.T.Helper()
	hosttest.Eventually(s.T, Patience, "a count of queue "+queue, func() bool {
		qs, err := s.Client().Queues(s.T.Context())
		if err != nil {
			s.T.Fatal(err)
		}
		for _, q := range qs {
			if q.Queue == queue {
				n = q.Depth
				return q.Error == ""
			}
		}
		s.T.Fatalf("no queue %s", queue)
		return false
	})
	return n
}

// End is one way in which a message can end: the outcome of each run, and the expected ledger rows and dead
// letter.
type End struct {
	Payload string
	// For each run: outcome, cause, code, delay in milliseconds.
	run        string
	Runs       int
	settlement string // of the last run; earlier ones have "again"
	again      string
	Reason     string // how the dead letter's begins; "" where there is none
	tally      drivers.Tally
}

var Ends = []End{
	{"0", "success returned 0 0", 1, ledger.Acked, "", "", drivers.Tally{}},
	{"1;upstream said 503", "retry returned 1 0", 2, ledger.DeadLettered, ledger.Retried,
		"max attempts (2) exhausted after failure 2: retry: upstream said 503", drivers.Tally{Failures: 2}},
	{"10 20;busy", "retry-after returned 10 20", 2, ledger.DeadLettered, ledger.Retried,
		"max attempts (2) exhausted after failure 2: retry-after: busy", drivers.Tally{Failures: 2}},
	{"11 20;waiting for settlement", "delay returned 11 20", 3, ledger.DeadLettered, ledger.Delayed,
		"max delays (2) exhausted: delay 20ms: waiting for settlement", drivers.Tally{Delays: 3}},
	{"12;no such customer", "permanent returned 12 0", 1, ledger.DeadLettered, "",
		"permanent: no such customer", drivers.Tally{Failures: 1}},
	{"13;not for us", "reject returned 13 0", 1, ledger.Rejected, "", "", drivers.Tally{}},
	{"trap", "retry trap -1 0", 2, ledger.DeadLettered, ledger.Retried,
		"max attempts (2) exhausted after failure 2: trap: ", drivers.Tally{Failures: 2}},
	{"loop", "retry timeout -1 0", 2, ledger.DeadLettered, ledger.Retried,
		"max attempts (2) exhausted after failure 2: timeout", drivers.Tally{Failures: 2}},
}

// Check compares the runs of a message from attempt first on, and its dead letter, with the expected ones.
func (e End) Check(t *testing.T, rows []ledger.Row, letters []drivers.DeadLetter, digest string, first int) {
	t.Helper()
	if len(rows) != first-1+e.Runs {
		t.Fatalf("%s: %d runs, want %d: %+v", e.Payload, len(rows), first-1+e.Runs, rows)
	}
	for i, r := range rows { // newest first
		want := e.again
		if i%e.Runs == 0 {
			want = e.settlement
		}
		if got := fmt.Sprint(r.Outcome, " ", r.Cause, " ", r.Code, " ", r.Delay.Milliseconds()); got != e.run {
			t.Errorf("%s: run %d is %s, want %s", e.Payload, r.Attempt, got, e.run)
		}
		if r.Attempt != len(rows)-i || r.Settlement != want || r.Digest != digest || r.Queue != "q" || r.Job != "puppet" {
			t.Errorf("%s: run %d, want attempt %d, %s by %s: %+v", e.Payload, i, len(rows)-i, want, digest, r)
		}
	}
	if e.Reason == "" {
		if len(letters) != 0 {
			t.Errorf("%s: dead letter %+v", e.Payload, letters[0])
		}
		return
	}
	if len(letters) != 1 {
		t.Fatalf("%s: %d dead letters", e.Payload, len(letters))
	}
	l, tally := letters[0], e.tally
	tally.Prior = first - 1
	if !strings.HasPrefix(l.Reason, e.Reason) || l.Tally != tally || l.Digest != digest ||
		string(l.Payload) != e.Payload || l.Outcome != rows[0].Outcome || l.Cause != rows[0].Cause {
		t.Errorf("%s: want %q, tally %+v, digest %s: %+v", e.Payload, e.Reason, tally, digest, l)
	}
}

// Of returns the dead letters of one message.
func Of(letters []drivers.DeadLetter, id string) (mine []drivers.DeadLetter) {
	for _, l := range letters {
		if l.ID == id {
			mine = append(mine, l)
		}
	}
	return mine
}

// Idle waits until the queue is empty.
func (s *Site) Idle() {
	s.T.Helper()
	hosttest.Eventually(s.T, Patience, "the queue to be empty", func() bool { return s.Drained("q") })
}

// Send sends a message to the puppet and returns its id.
func (s *Site) Send(payload string) string {
	s.T.Helper()
	return strings.TrimSpace(s.Must("send", "q", "puppet", "--payload", payload))
}

// Digest returns the digest of the module that serves a job.
func (s *Site) Digest(job string) string {
	s.T.Helper()
	return s.Handler(job).Digest
}

// Effects installs a handler that does what each message says.
func (s *Site) Effects(jobs ...string) {
	for _, job := range jobs {
		hosttest.Install(s.T, filepath.Join(s.Dir, "plugins"), job, hosttest.Effects(s.T))
	}
}

// Post sends a request to the API, as curl does, with the given body and headers.
func (s *Site) Post(path string, header http.Header, body string) (status int, answer string) {
	s.T.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", filepath.Join(s.Dir, "data", "guesthand.sock"))
	}}
	req, err := http.NewRequestWithContext(s.T.Context(), http.MethodPost, "http://localhost"+path, strings.NewReader(body))
	if err != nil {
		s.T.Fatal(err)
	}
	req.Header = header
	res, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		s.T.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.T.Fatal(err)
	}
	return res.StatusCode, string(b)
}

// Posted sends a message that must be accepted, and returns its id.
func (s *Site) Posted(job string, header http.Header, body string) string {
	s.T.Helper()
	status, answer := s.Post("/v1/queues/q/jobs/"+job, header, body)
	var sent struct {
		ID string `json:"id"`
	}
	if err := json.Unmarshal([]byte(answer), &sent); err != nil || status != http.StatusAccepted || sent.ID == "" {
		s.T.Fatalf("status %d: %s", status, answer)
	}
	return sent.ID
}

// LetterOf returns the only dead letter of a message.
func (s *Site) LetterOf(id string) drivers.DeadLetter {
	s.T.Helper()
	letters := Of(s.Dead("q"), id)
	if len(letters) != 1 {
		s.T.Fatalf("message %s has %d dead letters", id, len(letters))
	}
	return letters[0]
}

// Ran waits until the message has run. It must have succeeded in its first attempt.
func (s *Site) Ran(id string) {
	s.T.Helper()
	hosttest.Eventually(s.T, Patience, "the end of "+id, func() bool { return len(s.Runs("--id", id)) > 0 })
	if rows := s.Runs("--id", id); len(rows) != 1 || rows[0].Outcome != "success" || rows[0].Attempt != 1 {
		s.T.Errorf("%s: %+v", id, rows)
	}
}

func (s *Site) SendTo(queue, job, payload string) string {
	s.T.Helper()
	return strings.TrimSpace(s.Must("send", queue, job, "--payload", payload))
}

func (s *Site) Waiting(args ...string) []worker.Waiting {
	s.T.Helper()
	return Lines[worker.Waiting](s.T, s.Ask(operate.NewRuns, append([]string{"--waiting"}, args...)...))
}
