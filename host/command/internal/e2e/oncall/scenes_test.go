package oncall_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// simulation is the host "a" on the memory broker, in simulated time.
type simulation struct {
	*featuretest.Site
	a   *featuretest.Host
	rec *recording
}

func (r row) runSimulation(t *testing.T, rec *recording) {
	featuretest.Run(t, "brokers.b.driver = 'faulty'\n"+r.settings, func(t *testing.T, site *featuretest.Site) {
		s := &simulation{site, site.Start("a"), rec}
		begin(t, s)
		r.follow(t, s, rec, r.simulated(s))
	})
}

func (s *simulation) problems() []problems.Problem {
	return featuretest.Read[struct{ Items []problems.Problem }](s.a.Call("GET /v1/problems", nil)).Items
}

func (s *simulation) metrics() []string { return s.a.Scrape("guesthand_") }

func (s *simulation) await(within time.Duration, ok func() bool) bool {
	return poll(within, 5*time.Second, ok)
}

// pass lets the last scrape stand for all time beyond 35 minutes, because even a simulated hour takes seconds.
func (s *simulation) pass(d time.Duration) {
	for minutes := 0; d > 0 && minutes < 35; minutes, d = minutes+1, d-time.Minute {
		s.Pass(time.Minute)
		s.rec.add(s.metrics(), time.Minute)
	}
	s.rec.add(s.metrics(), d)
}

func (s *simulation) restart(settings ...string) {
	s.a.Stop()
	s.a = s.Start("a", settings...)
}

// send sends some equal messages for the puppet.
func (s *simulation) send(n int, payload string) {
	for range n {
		s.a.Put(featuretest.Message("", "", payload))
	}
}

func (s *simulation) install(job string, module []byte) {
	hosttest.Install(s.T, s.a.Config().Plugins, job, module)
}

// calling returns a fix that is one request.
func (s *simulation) calling(request string) func() {
	return func() { s.a.Call(request, nil).OK() }
}

func (s *simulation) acknowledge() {
	for _, p := range s.problems() {
		if p.Past {
			s.a.Call("POST /v1/problems/"+p.ID+"/acknowledge", nil).OK()
		}
	}
}

// processes is a host in its own process, for what needs a real server or the real clock.
type processes struct {
	*sitetest.Site
	t    *testing.T
	host *sitetest.Process
	rec  *recording
}

func (r row) runProcesses(t *testing.T, rec *recording) {
	s := &processes{t: t, rec: rec}
	r.follow(t, s, rec, r.real(s))
}

// start runs the commands, and starts the host. Before its cause, a row must call this or begin.
func (s *processes) start(config string, commands ...string) {
	s.Site = sitetest.New(s.t, config)
	for _, command := range commands {
		s.Must(command)
	}
	s.host = s.Start()
	begin(s.t, s)
}

func (s *processes) runs() bool {
	select {
	case <-s.host.Done:
		return false
	default:
		return true
	}
}

func (s *processes) problems() []problems.Problem {
	if !s.runs() {
		out, _, _ := s.Do("status", "--json")
		return sitetest.Lines[problems.Problem](s.t, out)
	}
	text := checktest.Must(s.Get("/v1/problems"))(s.t)
	return sitetest.Lines[struct{ Items []problems.Problem }](s.t, text)[0].Items
}

func (s *processes) metrics() []string {
	if !s.runs() {
		return nil
	}
	lines := strings.Split(checktest.Must(s.Get("/metrics"))(s.t), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "guesthand_") })
}

func (s *processes) await(_ time.Duration, ok func() bool) bool {
	return poll(2*sitetest.Patience, 250*time.Millisecond, ok)
}

// pass lets one scrape stand for the whole time.
func (s *processes) pass(d time.Duration) { s.rec.add(s.metrics(), d) }

func (s *processes) acknowledge() {
	for _, p := range s.problems() {
		if p.Past {
			s.Must("acknowledge", p.ID)
		}
	}
}

// poll is hosttest.Eventually for a caller that wants to say what it has seen last.
func poll(within, every time.Duration, ok func() bool) bool {
	for end := time.Now().Add(within); !ok(); time.Sleep(every) {
		if !time.Now().Before(end) {
			return false
		}
	}
	return true
}
