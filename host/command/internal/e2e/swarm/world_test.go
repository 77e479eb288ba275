package swarm_test

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

// feature is what one feature adds to a seed. Each field but the name may be empty.
type feature struct {
	name   string   // of its folder in host/internal/features, if it has one
	always bool     // each seed has it
	fault  bool     // it may repeat a message, so only half of the seeds can have it
	needs  []string // earlier features without which it is off

	settings func() string // keys of the configuration, with dots in place of tables
	begin    func()        // when the hosts have started
	shape    func(*message)
	acts     []act
	// windDown ends whatever stops the hosts from coming to rest.
	windDown func()
	// promises call world.broken. They only read, because they are asked again while a view may be catching up.
	promises []func()
	// reached reports whether the seed has put the promises to the test. It is for promises whose case most seeds never meet.
	reached func() bool
}

// act is something that the operator does. The weight is its share of the steps.
type act struct {
	weight int
	do     func()
}

const (
	steps = 150
	// patience is how long anything may take that the manual promises without a time.
	patience = 5 * time.Minute
)

// world is one run of a seed. Only the operator's goroutine uses it, apart from the fields below mu.
type world struct {
	*rand.Rand
	t       *testing.T
	seed    uint64
	dir     string
	began   time.Time
	broker  broker
	rest    *resttest.Check
	on      []feature
	hosts   []*machine
	closing sync.WaitGroup // killed hosts

	messages   []*message
	bans       []*ban
	restores   []span // each from its backup
	clockSteps []span // each from a step of the clock until the schedules must go on
	schedules  []*schedule
	rejections []rejection
	erasures   []erasure
	cohorts    []*cohort
	lostDisk   bool
	violations []string

	restoreAcknowledged bool

	mu     sync.Mutex
	events []event
	trace  []string
}

// span is a period. One that has not ended yet has a zero end.
type span struct{ from, until time.Time }

func (s span) has(t time.Time) bool {
	return !t.Before(s.from) && (s.until.IsZero() || !t.After(s.until))
}

func newWorld(t *testing.T, broker string, seed uint64) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, seed: seed, dir: t.TempDir(), began: time.Now(), rest: resttest.Of(t)}
	without := strings.Split(os.Getenv("GUESTHAND_SWARM_WITHOUT"), ",")
	for _, with := range allFeatures {
		f := with(w)
		// Each switch has its own random number, so that the others stay when one is added or taken away.
		hash := fnv.New64a()
		hash.Write([]byte(f.name))
		chosen := rand.New(rand.NewPCG(seed, hash.Sum64())).IntN(3) > 0 && (!f.fault || seed%2 == 0)
		lacks := slices.ContainsFunc(f.needs, func(name string) bool { return !w.has(name) })
		if f.always || (chosen && !lacks && !slices.Contains(without, f.name)) {
			w.on = append(w.on, f)
		}
	}
	t.Cleanup(func() { w.report(broker) })
	w.broker = brokers[broker](t)
	t.Cleanup(w.closing.Wait)
	return w
}

func (w *world) has(name string) bool {
	return slices.ContainsFunc(w.on, func(f feature) bool { return f.name == name })
}

// calm reports whether the seed has no faults, so that nothing may happen twice.
func (w *world) calm() bool {
	return !slices.ContainsFunc(w.on, func(f feature) bool { return f.fault })
}

func (w *world) run() {
	for i := range 1 + w.IntN(3) {
		w.hosts = append(w.hosts, w.newMachine(string(rune('a'+i))))
	}
	w.startAll()
	var acts []func()
	for _, f := range w.on {
		if f.begin != nil {
			f.begin()
		}
		stress := pick(w, 1, 1, 1, 3) // so that some seeds repeat what is rare in others
		for _, a := range f.acts {
			acts = append(acts, slices.Repeat([]func(){a.do}, stress*a.weight)...)
		}
	}
	for range steps {
		pick(w, acts...)()
		time.Sleep(time.Duration(w.ExpFloat64() * float64(pick(w, 20*time.Millisecond, 200*time.Millisecond, 2*time.Second))))
	}
	w.note("winding down")
	for _, f := range w.on {
		if f.windDown != nil {
			f.windDown()
		}
	}
	w.rest.SetPatience(patience)
	w.rest.End()
	w.checkPromises()
}

// checkPromises asks until all promises hold. Some views follow late, such as the usage, but what has run stays in the events.
func (w *world) checkPromises() {
	ofActs := slices.Clip(w.violations)
	for end := time.Now().Add(patience / 2); ; time.Sleep(20 * time.Second) {
		w.violations = ofActs
		for _, f := range w.on {
			for _, promise := range f.promises {
				promise()
			}
		}
		if len(w.violations) == len(ofActs) || w.t.Failed() || time.Now().After(end) {
			return
		}
	}
}

// broken notes that a promise does not hold.
func (w *world) broken(format string, args ...any) {
	w.violations = append(w.violations, fmt.Sprintf(format, args...))
}

// until waits for something that must happen.
func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	for began := time.Now(); !ok(); time.Sleep(max(20*time.Millisecond, time.Since(began)/4)) {
		if time.Since(began) > patience {
			w.t.Fatalf("not within %s: %s", patience, what)
		}
	}
}

// note adds a line to the trace.
func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trace = append(w.trace, w.clock(time.Now())+" "+fmt.Sprintf(format, args...))
}

func (w *world) clock(t time.Time) string { return fmt.Sprintf("%.3f", t.Sub(w.began).Seconds()) }

func (w *world) report(broker string) {
	for _, text := range w.violations {
		w.t.Error(text)
	}
	if !w.t.Failed() {
		return
	}
	var names []string
	for _, f := range w.on {
		names = append(names, f.name)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.t.Logf("the trace, in seconds:\n%s", strings.Join(w.trace, "\n"))
	w.t.Logf("seed %[1]d has %[2]d hosts and the features %[3]s\nrepeat it, and take features away with GUESTHAND_SWARM_WITHOUT=NAME,NAME:\n"+
		"GUESTHAND_TEST_SEED=%[1]d go test -count=5 -run TestNewSeeds/%[4]s ./host/command/internal/e2e/swarm",
		w.seed, len(w.hosts), strings.Join(names, ","), broker)
}

// oneIn is true once in n times.
func (w *world) oneIn(n int) bool { return w.IntN(n) == 0 }

// pick returns the zero value for an empty list.
func pick[T any](w *world, choices ...T) (chosen T) {
	n := w.Int() // also without a choice, so that the later choices of a seed depend less on what the hosts have done
	if len(choices) > 0 {
		chosen = choices[n%len(choices)]
	}
	return chosen
}

func where[T any](all []T, ok func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !ok(v) })
}
