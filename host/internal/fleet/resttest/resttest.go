// Package resttest has the check that ends every test with a whole host: the hosts come to rest, and have logged no error that the test
// did not expect. It needs no model of any feature, and so it finds what goes wrong where two features meet.
//
// A harness calls Watch for each host that it starts. A test that ends in another state on purpose says so with Restless or ExpectError.
package resttest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Host is a host of a test.
type Host struct {
	Name string
	// Service returns nil if the host cannot answer, because the test has stopped it. The log of such a host still counts.
	Service func() (Service, error)
	// Log returns all lines so far, as text or as JSON.
	Log func() string
}

// Until returns the Host.Service of a host in the test's process, which answers until ctx ends.
func Until(ctx context.Context, s Service) func() (Service, error) {
	return func() (Service, error) {
		select {
		case <-ctx.Done():
			return nil, nil
		default:
			return s, nil
		}
	}
}

// Check is the check of one test. Its methods may be called concurrently.
type Check struct {
	t     testing.TB
	ended sync.Once

	mu       sync.Mutex // guards what follows
	hosts    []Host
	patience time.Duration
	excused  map[Aspect]bool
	expected map[string]bool // texts in errors
}

// checks has the *Check of each running test. Hosts that share a broker can belong to several sites, so an excuse holds for the test.
var checks sync.Map

// Of returns the check of a test. A subtest has its own.
func Of(t testing.TB) *Check {
	c, known := checks.LoadOrStore(t, &Check{t: t, patience: 2 * time.Minute, excused: map[Aspect]bool{}, expected: map[string]bool{}})
	if !known {
		t.Cleanup(func() { checks.Delete(t) })
	}
	return c.(*Check)
}

// Watch adds a host, and makes the check run when the test ends. Call it after the t.Cleanup that stops the host, so that the check
// comes before any host stops.
func (c *Check) Watch(h Host) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hosts = append(c.hosts, h)
	c.t.Cleanup(c.End)
}

// Hosts returns how many hosts the test has started.
func (c *Check) Hosts() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.hosts)
}

// SetPatience sets how long the hosts may take to come to rest.
func (c *Check) SetPatience(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.patience = d
}

// Restless says why the test does not end at rest in some aspects. Without aspects, it says that messages are left, which shows in
// all aspects but the log.
func (c *Check) Restless(reason string, aspects ...Aspect) {
	if reason == "" {
		panic("resttest: an excuse needs a reason")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, q := range questions {
		if len(aspects) == 0 || slices.Contains(aspects, q.aspect) {
			c.excused[q.aspect] = true
		}
	}
}

// ExpectError allows the errors in the log whose line contains one of the texts. They need not appear.
func (c *Check) ExpectError(texts ...string) {
	if slices.Contains(texts, "") {
		panic("resttest: an empty text would allow every error")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, text := range texts {
		c.expected[text] = true
	}
}

// ExpectOutage allows the errors that a host logs while its broker is away or refuses it.
func (c *Check) ExpectOutage() { c.ExpectError(outage...) }

// End runs the check now instead of after the test, for a test that stops its hosts itself. Later calls do nothing.
func (c *Check) End() {
	c.ended.Do(func() {
		_, isBenchmark := c.t.(*testing.B)
		if isBenchmark || c.t.Failed() || c.t.Skipped() { // these end in the middle of their work
			return
		}
		for _, f := range c.Await() {
			c.t.Errorf("the test does not end at rest: %s\nif that is its purpose, say why with %s", f, f.remedy())
		}
	})
}

// Fault is one way in which a host is not at rest.
type Fault struct {
	Aspect     Aspect
	Host, Text string
}

func (f Fault) String() string { return fmt.Sprintf("%s of host %s: %s", f.Aspect, f.Host, f.Text) }

func (f Fault) remedy() string {
	if f.Aspect == log {
		return "ExpectError"
	}
	return "Restless"
}

// Await waits until the hosts are at rest, and returns the faults that are left when its patience ends.
func (c *Check) Await() (faults []Fault) {
	c.mu.Lock()
	hosts := slices.Clone(c.hosts)
	deadline := time.Now().Add(c.patience)
	asked := slices.DeleteFunc(slices.Clone(questions), func(q question) bool { return c.excused[q.aspect] })
	c.mu.Unlock()
	// An aspect that was at rest is not asked again. Otherwise a schedule that fires often could keep a slow machine from ever passing.
	for _, q := range asked {
		found := make([][]string, len(hosts))
		var asking sync.WaitGroup // each host may wait for the answers of the others
		for i, h := range hosts {
			asking.Go(func() { found[i] = q.await(h, deadline) })
		}
		asking.Wait()
		for i, h := range hosts {
			if len(found[i]) > 0 {
				faults = append(faults, Fault{q.aspect, h.Name, summary(found[i])})
			}
		}
	}
	for _, h := range hosts {
		if found := c.unexpected(h.Log()); len(found) > 0 {
			faults = append(faults, Fault{log, h.Name, summary(found)})
		}
	}
	return faults
}

// answerBudget is how long a host may take for the answers about one aspect.
const answerBudget = time.Minute

// await asks a host until it is at rest or has stopped. It asks once even after the deadline.
func (q question) await(h Host, deadline time.Time) []string {
	began := time.Now()
	for {
		found, err := q.askOnce(h)
		if err != nil {
			found = append(found, "no answer: "+err.Error())
		}
		if len(found) == 0 || !time.Now().Before(deadline) {
			return found
		}
		time.Sleep(max(5*time.Millisecond, time.Since(began)/5))
	}
}

func (q question) askOnce(h Host) ([]string, error) {
	s, err := h.Service()
	if s == nil || err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerBudget) // the test's own context has ended
	defer cancel()
	return q.ask(ctx, s)
}

func summary(found []string) string {
	const maximum = 5
	if len(found) > maximum {
		found = append(found[:maximum], fmt.Sprintf("and %d more", len(found)-maximum))
	}
	return strings.Join(found, "\n\t")
}
