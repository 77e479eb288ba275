package operating_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const pauseConfig = `[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = {}
[queues.only]
broker = "b"
handler = "puppet"
retry = {}
[admin]
listen = "none"
`

// Messages of a paused queue or job return to the broker uncounted, even after a restart. Other messages run.
// After a resume, the paused ones run too.
func TestPauseByHand(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ pause, queue, served string }{
		"queue":               {"q", "q", ""},
		"job":                 {"q/puppet", "q", "other"},
		"the only handler":    {"only/puppet", "only", ""},
		"queue of one, whole": {"only", "only", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, pauseConfig)
			s.Puppet("puppet")
			s.Puppet("other")
			p := s.Start()
			s.Must("pause", tt.pause)
			ids := []string{s.SendTo(tt.queue, "puppet", "0"), s.SendTo(tt.queue, "puppet", "0")}
			if tt.served != "" {
				s.Ran(s.SendTo(tt.queue, tt.served, "0"))
			}
			check := func() {
				t.Helper()
				if q := s.Queue(tt.queue); q.Depth != 2 || len(q.Pauses) != 1 || q.Paused == (tt.served != "") {
					t.Errorf("%+v", q)
				}
				for _, id := range ids {
					if rows := s.Runs("--id", id); len(rows) != 0 {
						t.Errorf("ran while paused: %+v", rows)
					}
				}
			}
			check()
			p.Stop()
			s.Start()
			check()
			s.Must("resume", tt.pause)
			for _, id := range ids {
				s.Ran(id)
			}
			if q := s.Queue(tt.queue); q.Paused || len(q.Pauses) != 0 {
				t.Errorf("%+v", q)
			}
		})
	}
}

func TestPauseEndsByItself(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, pauseConfig)
	s.Puppet("puppet")
	s.Start()
	s.Must("pause", "q", "--for", "6s") // long enough for the next two commands on a slow machine
	id := s.SendTo("q", "puppet", "0")
	if q := s.Queue("q"); !q.Paused || q.Pauses[0].Until.IsZero() {
		t.Errorf("%+v", q)
	}
	s.Ran(id)
	if q := s.Queue("q"); q.Paused {
		t.Errorf("%+v", q)
	}
}

// If a handler asks for a pause, this host does not run its job until a person resumes it.
func TestPauseByHandler(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, pauseConfig)
	s.Restless("the handler stays paused")
	s.Puppet("puppet")
	s.Puppet("other")
	s.Start()
	first := s.SendTo("q", "puppet", "14 3600000|0")
	hosttest.Eventually(t, sitetest.Patience, "the pause", func() bool { return len(s.Runs("--id", first)) == 1 })
	second := s.SendTo("q", "puppet", "0")
	s.Ran(s.SendTo("q", "other", "0"))
	if q := s.Queue("q"); q.Paused || len(q.Pauses) != 1 || q.Pauses[0].Job != "puppet" || !q.Pauses[0].ByHandler {
		t.Errorf("%+v", q)
	}
	if q := s.Queue("only"); !q.Paused {
		t.Errorf("the queue whose only handler is paused: %+v", q)
	}
	if rows := s.Runs("--id", second); len(rows) != 0 {
		t.Errorf("ran while paused: %+v", rows)
	}
	s.Must("resume", "q/puppet")
	third := s.SendTo("q", "puppet", "0")
	s.Ran(third)
}

// If no host is running, the next one starts with the pause.
func TestPauseWithoutHost(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, pauseConfig)
	s.Puppet("puppet")
	s.Must("pause", "q")
	id := s.SendTo("q", "puppet", "0")
	s.Start()
	if q := s.Queue("q"); !q.Paused || q.Depth != 1 {
		t.Errorf("%+v", q)
	}
	s.Must("resume", "q")
	s.Ran(id)
}

func TestPauseRefusals(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, pauseConfig)
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"pause", "nowhere"}, `no queue "nowhere"`},
		{[]string{"resume", "nowhere"}, `no queue "nowhere"`},
		{[]string{"pause", "q/"}, "write QUEUE or QUEUE/JOB"},
		{[]string{"pause", "q/../x"}, `"../x" is not a valid name for a job`},
		{[]string{"pause", "q", "--for", "soon"}, "soon"},
		{[]string{"pause", "q", "--for", "-1m"}, "must be more than 0"},
	} {
		if _, stderr, status := s.Do(tt.args...); status != sitetest.ExitUsage || !strings.Contains(stderr, tt.want) {
			t.Errorf("%v: status %d, %s", tt.args, status, stderr)
		}
	}
	s.Must("pause", "q")
	s.Write("data/pauses.json", "{half")
	if _, stderr, status := s.Do("run"); status == 0 || !strings.Contains(stderr, "pauses.json does not say which queues are paused") {
		t.Errorf("run with a broken file: status %d, %s", status, stderr)
	}
}
