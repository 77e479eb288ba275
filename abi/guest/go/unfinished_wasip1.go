//go:build wasip1

package guesthand

import (
	"errors"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"
)

// In another worker the process lives on after a job, and finishes what the job has begun. Here the run ends, so it
// first waits for that work. It must not wait for what libraries do all the time, such as reading an idle connection.

const (
	// shortTimer is the longest wait for one timer, and allTimers that for all together: a loop may never end.
	shortTimer = time.Second
	allTimers  = 2 * time.Second
	// silence is how long a run waits for a server that may have nothing more to say.
	silence = 2 * time.Second
	// recheck is how often a run that waits for a server asks whether it still should.
	recheck = 250 * time.Millisecond
)

// underWay has the calls for which goroutines wait. WebAssembly has one thread, and nothing blocks during a change.
var underWay struct {
	writes   int             // and other calls that are finished whoever has begun them
	fetches  int             // requests that only read, which may be a library's endless poll
	reads    int             // of connections
	received int             // the reads that have brought bytes
	owing    map[string]bool // the connections on which the server has not spoken last
	changed  chan struct{}   // nil until a run waits for a call
}

// returned is true from the handler's return until the next message.
var returned bool

// Returned reports whether the handler has returned. Like [OnReturn], it is for packages such as guestnet.
func Returned() bool { return returned }

// callEnded takes a call off its counter in underWay.
func callEnded(counter *int) {
	*counter--
	if counter == &underWay.fetches && *counter > 0 { // each look at them needs all stacks
		return
	}
	select {
	case underWay.changed <- struct{}{}:
	default:
	}
}

// counterOf returns the counter for the name of a call, or the first line of a request.
func counterOf(what string) *int {
	switch name, _, _ := strings.Cut(what, " "); name {
	case "GET", "HEAD", "OPTIONS", "http_read":
		return &underWay.fetches
	}
	if onSocket(what) == "read" {
		return &underWay.reads
	}
	return &underWay.writes
}

// onSocket returns the short name of a call on a connection. For `guesthand inspect`, a module with the full names would
// need tcp.
func onSocket(name string) string { return strings.TrimPrefix(name, "tcp_") }

// noteTurn notes whose turn it is on a connection when a call begins.
func noteTurn(name, target string) {
	switch onSocket(name) {
	case "connect", "write":
		if underWay.owing == nil {
			underWay.owing = map[string]bool{}
		}
		underWay.owing[target] = true
	case "close":
		delete(underWay.owing, target)
	}
}

var runnable = []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}

// runOthers lets the other goroutines run until all of them wait.
func runOthers() {
	const blindTurns = 10 // before Go 1.26, which has added the metric
	for turn := 0; runtime.NumGoroutine() > 1; turn++ {
		metrics.Read(runnable)
		known := runnable[0].Value.Kind() == metrics.KindUint64
		if (known && runnable[0].Value.Uint64() == 0) || (!known && turn == blindTurns) {
			return
		}
		runtime.Gosched()
	}
}

// leftovers is the work that a handler has not waited for.
type leftovers struct {
	goroutines int      // before the message
	earlier    []*timer // were set before the message
	slept      time.Duration
	received   int       // underWay.received at the latest look
	heard      time.Time // when that last changed, or the wait for it began
}

// lateFailures has the requests that write and have failed after the handler's return, by their method and URL.
var lateFailures = map[string]error{}

// noteLateAnswer follows a request whose error the handler can no longer return. A library's own goroutine may report
// metrics, and does not count. Most statuses below 500 may be what the goroutine expects, and a retry would not change them.
func noteLateAnswer(what string, r *Response, err error) {
	if counterOf(what) != &underWay.writes {
		return
	}
	if err == nil && (r.Status >= 500 || r.Status == 429) {
		err = errors.New("the server answered " + strconv.Itoa(r.Status))
	}
	if err == nil {
		delete(lateFailures, what)
		return
	}
	if _, own := parseStack(string(debug.Stack())).called(); own {
		method, _, _ := strings.Cut(what, " ")
		lateFailures[what] = errors.New("a " + method + " that the handler did not wait for has failed: " + err.Error())
	}
}

// finish returns when no work is left that may soon write something. The run's deadline bounds the calls. The error is that
// of a request.
func (l *leftovers) finish() error {
	clear(lateFailures)
	l.received = underWay.received
	for {
		runOthers()
		if underWay.writes > 0 || (underWay.fetches > 0 && ownGoroutine(fetching)) || l.awaitsReply() {
			awaitCall()
			continue
		}
		wait, ok := l.nextTimer()
		if !ok {
			break
		}
		l.slept += wait
		time.Sleep(wait)
	}
	for _, err := range lateFailures {
		return err
	}
	return nil
}

func awaitCall() {
	underWay.changed = make(chan struct{}, 1)
	select {
	case <-underWay.changed:
	case <-time.After(recheck):
	}
}

// ownGoroutine reports whether a goroutine with the handler's own code is in some state.
func ownGoroutine(is func(state string, called []frame) bool) bool {
	return slices.ContainsFunc(goroutines(), func(g goroutine) bool {
		called, own := g.called()
		return own && is(g.state, called)
	})
}

func fetching(_ string, called []frame) bool {
	return slices.ContainsFunc(called, func(f frame) bool {
		return strings.HasPrefix(f.function, sdkPath+".whenAnswered")
	})
}

// awaitsReply tells a dialogue with a server from an idle connection. There are three signs: it is a server's turn, the
// handler's goroutine reads, and it is inside a client library. With only two, the wait ends after some silence.
func (l *leftovers) awaitsReply() bool {
	owed, news := len(underWay.owing) > 0, l.received != underWay.received
	if underWay.reads == 0 || (!owed && !news && l.heard.IsZero()) {
		return false
	}
	if news || l.heard.IsZero() {
		l.received = underWay.received
		l.heard = time.Now()
	}
	patient := time.Since(l.heard) < silence && affords(recheck)
	return ownGoroutine(func(_ string, called []frame) bool {
		reads, inClient := slices.ContainsFunc(called, readsSocket), slices.ContainsFunc(called, isClient)
		if reads && inClient {
			return owed || patient
		}
		return (reads || inClient) && owed && patient
	})
}

func readsSocket(f frame) bool {
	return f.in("net", sdkPath) && strings.HasSuffix(f.function, ".(*conn).Read")
}

func isClient(f frame) bool { return f.dependency() || f.in("net/textproto", "net/rpc") }

// affords reports whether a wait that may be for nothing leaves the run enough time.
func affords(wait time.Duration) bool { return 2*wait < time.Until(instant("deadline")) }

// nextTimer returns the time until the next timer that is worth a wait.
func (l *leftovers) nextTimer() (wait time.Duration, ok bool) {
	for _, t := range timers.oneShots(l.earlier) {
		wait = max(time.Duration(t.when-nanotime()), time.Millisecond)
		if wait > min(shortTimer, allTimers-l.slept) || !affords(wait) {
			break
		}
		if leadsToWork(t) {
			return wait, true
		}
	}
	return 0, false
}

// leadsToWork is false for deadlines, and for the pauses of a library's goroutine.
func leadsToWork(t *timer) bool {
	if f, isAfterFunc := t.arg.(func()); isAfterFunc {
		at := frameOf(f)
		return at.own() || at.dependency()
	}
	return ownGoroutine(func(state string, _ []frame) bool {
		if t.isChan {
			return state == "select" || state == "chan receive"
		}
		return state == "sleep"
	})
}

// maxNamed is how many goroutines or timers a warning names.
const maxNamed = 5

// report warns of what ends with the message. It returns the number of goroutines.
func (l *leftovers) report() (running int) {
	var names []string
	for _, t := range timers.oneShots(l.earlier) {
		if f, isAfterFunc := t.arg.(func()); isAfterFunc && frameOf(f).own() {
			names = append(names, frameOf(f).String())
		}
	}
	warnDropped("timers that were not due when the handler returned; stop them, or send a delayed message",
		names, len(names))
	if running = runtime.NumGoroutine() - l.goroutines; running <= 0 {
		return 0
	}
	names = nil
	for _, g := range goroutines() {
		names = append(names, g.String())
	}
	warnDropped("goroutines still running when the handler returned end with the message; wait for them", names, running)
	return running
}

func warnDropped(what string, names []string, count int) {
	if count == 0 {
		return
	}
	if names = names[:min(count, maxNamed, len(names))]; count > len(names) {
		names = append(names, strconv.Itoa(count-len(names))+" more")
	}
	Logf(LevelWarn, "unfinished work was dropped: %s: %s", what, strings.Join(names, ", "))
}
