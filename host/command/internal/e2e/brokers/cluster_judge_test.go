package brokers_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// witness records what the handler witness reports, what was sent, and when something was broken.
type witness struct {
	*httptest.Server
	t     *testing.T
	began time.Time
	// twins: a fault can double a message, because the broker does not drop duplicates. Each twin has its own counts.
	twins bool

	mu     sync.Mutex
	sent   map[string]string // payloads of accepted messages, by id
	runs   []witnessed
	ended  map[string]bool // messages that have had their last run
	faults []clusterOutage
	wrong  map[string]bool // messages about which judge has complained
}

// witnessed is the start or the end of a run.
type witnessed struct {
	id, event        string // start, success, failure or delay
	failures, stalls int    // as the host told the handler
	at               time.Time
}

// clusterOutage is the time of a fault.
type clusterOutage struct {
	name     string
	from, to time.Time
}

func newWitness(t *testing.T) *witness {
	w := &witness{t: t, began: time.Now(), sent: map[string]string{}, ended: map[string]bool{}, wrong: map[string]bool{}}
	report := http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the host was killed during the request
		}
		one := witnessed{at: time.Now()}
		if _, err := fmt.Sscan(string(body), &one.id, &one.event, &one.failures, &one.stalls); err != nil {
			t.Errorf("%q: %v", body, err)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.runs = append(w.runs, one)
		if one.event == "success" || one.event == "failure" && one.failures == clusterAttempts-1 {
			w.ended[one.id] = true
		}
		out.WriteHeader(http.StatusNoContent)
	})
	w.Server = httptest.NewServer(report)
	t.Cleanup(w.Close)
	return w
}

func (w *witness) accept(m drivers.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent[m.ID] = string(m.Payload)
}

func (w *witness) hasEnded(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ended[id]
}

// allEnded reports whether all messages have had their last run. A permanent failure cannot be told from the reports.
func (w *witness) allEnded() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, payload := range w.sent {
		if !w.ended[id] && payload != "permanent" {
			return false
		}
	}
	return true
}

// fault records the time of a fault until end is called.
func (w *witness) fault(name string) (end func()) {
	from := time.Now()
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.faults = append(w.faults, clusterOutage{name, from, time.Now()})
		w.t.Logf("%6.1f s to %.1f s: %s", from.Sub(w.began).Seconds(), time.Since(w.began).Seconds(), name)
	}
}

// aftermath is how long after a fault its consequences may show: two leases, and the wait of a settlement.
const aftermath = 50 * time.Second

// calmPrefix begins the ids of messages that were sent when everything was well again.
const calmPrefix = "calm-"

// mayHaveTwin reports whether a fault may have doubled a message.
func (w *witness) mayHaveTwin(id string) bool { return w.twins && !strings.HasPrefix(id, calmPrefix) }

// excused reports whether a fault explains what happened to a message between two times.
func (w *witness) excused(id string, from, to time.Time) bool {
	if strings.HasPrefix(id, calmPrefix) {
		return false
	}
	for _, f := range w.faults {
		if from.Before(f.to.Add(aftermath)) && to.After(f.from.Add(-time.Second)) {
			return true
		}
	}
	return false
}

func (w *witness) complain(id, format string, args ...any) {
	w.wrong[id] = true
	w.t.Errorf("%s (%s): %s", id, w.sent[id], fmt.Sprintf(format, args...))
}

// judge compares what ran with what should have run.
func (w *witness) judge(letters map[string][]drivers.DeadLetter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	runs := map[string][]witnessed{}
	for _, r := range w.runs {
		runs[r.id] = append(runs[r.id], r)
	}
	dead, stalls, repeated := 0, 0, 0
	for id, payload := range w.sent {
		w.judgeEnd(id, payload, runs[id], letters[id])
		stalled, again := w.judgeCounts(id, runs[id])
		dead, stalls, repeated = dead+len(letters[id]), stalls+stalled, repeated+again
	}
	w.t.Logf("%d messages, %d reports of runs, %d dead letters, %d faults, %d stalls, %d runs that did not count",
		len(w.sent), len(w.runs), dead, len(w.faults), stalls, repeated)
}

// judgeEnd checks that a message has ended once, and as it should.
func (w *witness) judgeEnd(id, payload string, runs []witnessed, letters []drivers.DeadLetter) {
	ends := map[string]int{}
	for _, r := range runs {
		ends[r.event]++
	}
	mustDie := payload == "always" || payload == "permanent"
	switch {
	case mustDie && (len(letters) == 0 || len(letters) > 1 && !w.mayHaveTwin(id)):
		w.complain(id, "%d dead letters after %d runs", len(letters), ends["start"])
	case mustDie && payload == "always" && letters[0].Tally.Failures != clusterAttempts:
		w.complain(id, "died after %d failures: %s", letters[0].Tally.Failures, letters[0].Reason)
	case !mustDie && len(letters) > 0:
		w.complain(id, "became a dead letter: %s", letters[0].Reason)
	case !mustDie && ends["success"] == 0:
		w.complain(id, "was lost after %d runs", ends["start"])
	}
}

// judgeCounts checks that a message's counts never go back, and that only a fault explains a stall or a failure that was
// not counted.
func (w *witness) judgeCounts(id string, runs []witnessed) (stalls, repeated int) {
	var failed *witnessed // the last failure
	overtaken := false    // the last start had older counts than the one before
	last := witnessed{at: w.began}
	for _, r := range runs {
		if r.event == "failure" {
			failed = &r
		}
		if r.event != "start" {
			continue
		}
		if r.failures < last.failures || r.stalls < last.stalls {
			// In a fault two hosts can hold a message, and the older delivery can start later. If the stored counts
			// went back, the next run shows it too.
			if (overtaken || !w.excused(id, last.at, r.at)) && !w.mayHaveTwin(id) {
				w.complain(id, "counts went back from %d failures and %d stalls to %d and %d", last.failures, last.stalls,
					r.failures, r.stalls)
			}
			overtaken = true
			repeated++
			continue
		}
		overtaken = false
		if r.stalls > last.stalls {
			stalls += r.stalls - last.stalls
			if !w.excused(id, last.at, r.at) {
				w.complain(id, "stalled without a fault")
			}
		}
		if failed != nil && r.failures <= failed.failures {
			repeated++
			if !w.excused(id, failed.at, r.at) {
				w.complain(id, "a failure was not counted, without a fault")
			}
		}
		failed, last = nil, r
	}
	return stalls, repeated
}

func (r witnessed) String() string {
	return fmt.Sprintf("%s %s %s: %d failures, %d stalls", r.at.Format("15:04:05.000"), r.id, r.event, r.failures, r.stalls)
}

func (o clusterOutage) String() string {
	return strings.Join([]string{o.from.Format("15:04:05.000"), o.to.Format("15:04:05.000"), o.name}, " ")
}
