// These tests show what an engineer on call sees. Each row of a table causes a problem on a running host, and fixes it. The list of
// problems, its gauge and the shipped alerts must agree on what has happened. Each kind of problem and each alert needs a row.
package oncall_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestMain(m *testing.M) { sitetest.Main(loopbacktest.Confine(m)) }

// row is one thing that goes wrong.
type row struct {
	name     string
	kind     problems.ProblemKind // "" if only an alert tells of it
	severity problems.Severity    // of the problem, or else of the alerts
	owner    string
	alerts   string        // all that fire, without the prefix Guesthand
	lasts    time.Duration // until the fix, if not usualLasts
	ends     time.Duration // after the fix, if the kind states more than a minute
	echoes   time.Duration // how long an alert on a counter goes on paging after the fix

	// A row has one of these two. They cause the problem, and return its fix.
	simulated func(*simulation) (fix func())
	real      func(*processes) (fix func())
	settings  string // of a simulation; see featuretest.Run
}

// usualLasts is longer than most alerts wait.
const usualLasts = 6 * time.Minute

var allRows = slices.Concat(brokerRows, hostRows, handlerRows, messageRows, serverRows)

func TestEachKindHasARow(t *testing.T) {
	for _, k := range problems.Kinds {
		if !slices.ContainsFunc(allRows, func(r row) bool { return r.kind == k.Name && r.severity == k.Severity }) {
			t.Errorf("no row causes the kind %s with its default severity %s", k.Name, k.Severity)
		}
	}
}

func TestProblems(t *testing.T) {
	recordings := make([]recording, len(allRows))
	t.Run("rows", func(t *testing.T) {
		for i, r := range allRows {
			if r.real != nil {
				t.Run(r.name, func(t *testing.T) {
					t.Parallel()
					r.runProcesses(t, &recordings[i])
				})
			}
		}
		// Hosts share some variables of packages, so a process can have only one bubble at a time.
		t.Run("simulated", func(t *testing.T) {
			t.Parallel()
			for i, r := range allRows {
				if r.simulated != nil {
					t.Run(r.name, func(t *testing.T) { r.runSimulation(t, &recordings[i]) })
				}
			}
		})
	})
	t.Run("alerts", func(t *testing.T) { checkAlerts(t, recordings) })
}

// scene is where a row plays.
type scene interface {
	problems() []problems.Problem
	// metrics returns the lines of /metrics, or none if the host does not run.
	metrics() []string
	// await reports whether ok becomes true in time. Only simulated time is exact enough for a bound.
	await(within time.Duration, ok func() bool) bool
	// pass records the metrics for a while.
	pass(time.Duration)
}

// begin checks that all is well before the cause.
func begin(t *testing.T, s scene) {
	t.Helper()
	expect(t, s, time.Minute, "no problem before the cause", func(all []problems.Problem) bool { return len(all) == 0 })
	s.pass(2 * time.Minute)
}

// follow checks a row from its cause on.
func (r row) follow(t *testing.T, s scene, rec *recording, fix func()) {
	t.Helper()
	ofKind := func(p problems.Problem) bool { return p.Kind == r.kind }
	shows := func(all []problems.Problem) bool {
		wanted := func(p problems.Problem) bool { return ofKind(p) && p.Severity == r.severity && p.Owner == r.owner }
		worse := func(p problems.Problem) bool { return !r.severity.AtLeast(p.Severity) }
		return (r.kind == "" || slices.ContainsFunc(all, wanted)) && !slices.ContainsFunc(all, worse)
	}
	what := fmt.Sprintf("the kind %q as a %s with the owner %q, and nothing worse", r.kind, r.severity, r.owner)
	expect(t, s, 2*time.Minute, what, shows)
	s.pass(cmp.Or(r.lasts, usualLasts))
	expect(t, s, 0, "until the fix, "+what, shows)
	t.Logf("the problems before the fix:\n%s", describe(s.problems()))

	fix()
	expect(t, s, cmp.Or(r.ends, time.Minute), "the end of the problem", func(all []problems.Problem) bool { return len(all) == 0 })
	s.pass(time.Minute)
	rec.add(s.metrics(), r.echoes)
	rec.complete = true
}

// expect waits until the list of problems is as wanted, and the gauge agrees with it.
func expect(t *testing.T, s scene, within time.Duration, what string, wanted func([]problems.Problem) bool) {
	t.Helper()
	var all []problems.Problem
	if !s.await(within, func() bool { all = s.problems(); return wanted(all) }) {
		t.Fatalf("want %s; the problems are:\n%s", what, describe(all))
	}
	var listed, counted map[string]int
	agrees := func() bool {
		lines := s.metrics()
		listed, counted = countListed(s.problems()), readGauge(t, lines)
		return lines == nil || maps.Equal(listed, counted)
	}
	if !s.await(30*time.Second, agrees) { // a scrape does not ask the other hosts each time
		t.Fatalf("at %s, the gauge has %v, but the list has %v", what, counted, listed)
	}
}

func describe(all []problems.Problem) string {
	var lines []string
	for _, p := range all {
		lines = append(lines, fmt.Sprintf("%s, %s, owner %q: %s", p.Kind, p.Severity, p.Owner, p.Text))
	}
	return strings.Join(lines, "\n")
}

// countListed counts what status shows, by the labels of the gauge.
func countListed(all []problems.Problem) map[string]int {
	counts := map[string]int{}
	for _, p := range problems.Fold(all) {
		counts[fmt.Sprintf("{kind=%q,severity=%q}", p.Kind, p.Severity)]++
	}
	return counts
}

func readGauge(t *testing.T, lines []string) map[string]int {
	counts := map[string]int{}
	for _, line := range lines {
		if rest, ok := strings.CutPrefix(line, "guesthand_status_problems"); ok && !strings.HasSuffix(rest, " 0") {
			labels, value, _ := strings.Cut(rest, " ")
			counts[labels] = checktest.Must(strconv.Atoi(value))(t)
		}
	}
	return counts
}
