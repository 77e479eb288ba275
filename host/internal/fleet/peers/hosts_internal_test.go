package peers

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

func report(name, version string) Report {
	return Report{HostStatus: HostStatus{Worker: name, Version: version}, Now: time.Now()}
}

func TestCompareHosts(t *testing.T) {
	all := []Report{report("a", "1"), report("b", "2"), report("c", "2")}
	all[0].Sections = map[string]string{"ledger": "y"}
	all[1].Sections = map[string]string{"ledger": "x"}
	all[0].Handlers = map[string]string{"job": "0123456789abcdef"}
	all[2].Handlers = map[string]string{"job": "short", "own": "z"}
	all[0].behind = clockTolerance
	all[1].behind = 1260 * time.Millisecond
	all[2].ahead = 2 * time.Second
	compareHosts(all)
	for i, want := range [][]string{
		{"version is 1 instead of 2"},
		{"[ledger] has other settings", "its clock is at least 1.3s behind"},
		{"module job is short instead of 0123456789ab", "its clock is at least 2s ahead"},
	} {
		checktest.Equal(t, "Differs of host "+all[i].Worker, all[i].Differs, want)
	}
}

func TestSurvey(t *testing.T) {
	scenario(t, "lists hosts and their problems", func(t *testing.T, s *site) {
		s.others(map[string]asktest.Host{"mute": asktest.Silent, "ahead": func(q ask.Question) (any, error) {
			r := report("ahead", "announced")
			r.Now = r.Now.Add(time.Hour)
			if q.Problems {
				r.Problems = []problems.Problem{problems.New(problems.HostAway, "", "", "its own", r.Now)}
			}
			return r, nil
		}})
		list, err := Hosts(t.Context(), s.Peers, report("self", "announced"))
		is(t, "Hosts()", err, nil)
		var hosts []string
		for _, h := range list.Items {
			hosts = append(hosts, fmt.Sprintln(h.Worker, h.Version, h.Silent, len(h.Differs)))
		}
		checktest.Equal(t, "the name, version, silence and number of differences of each host", hosts,
			[]string{"ahead announced false 1\n", "mute announced true 0\n", "self announced false 0\n"})
		checktest.Equal(t, "Silent", list.Silent, []string{"mute"})

		began := time.Now()
		survey := Take(t.Context(), s.Peers)
		survey.Silent = []string{"broker b"}
		all := survey.Problems()
		checktest.Equal(t, "Problems()", []string{all[0].Text, all[1].Text, all[2].Text}, []string{"cannot ask broker b", "its own", "host mute does not answer"})
		if at := all[1].First; at.Before(began) || at.After(time.Now()) {
			t.Errorf("the problem of a host whose clock is ahead began at %v, want a time between %v and %v", at, began, time.Now())
		}
	})

	now := time.Unix(1000, 0).UTC()
	checktest.Equal(t, "Here() for a clock that is behind", (&Report{behind: time.Second, ahead: -time.Hour}).Here(now), now.Add(time.Second))
	checktest.Equal(t, "Here() of no time", (&Report{behind: time.Second}).Here(time.Time{}), time.Time{})
}

func TestRatesOfASurvey(t *testing.T) {
	host := func(name string, started, now, ended int64, queue string) Report {
		jobs := []metrics.Totals{{Outcomes: map[string]int64{"success": ended, "retry": 1}}}
		return Report{Now: time.Unix(now, 0), HostStatus: HostStatus{Worker: name, Started: time.Unix(started, 0),
			Queues: []HostQueue{{Queue: queue, Jobs: jobs}}}}
	}
	survey := func(all ...Report) *Survey {
		return &Survey{Gathered: ask.Gathered[Report]{Items: all}, Rates: map[string]float64{}}
	}
	s := survey(host("a", 0, 102, 30, "q"), host("b", 0, 104, 8, "q"), host("new queue", 0, 101, 2, "r"),
		host("restarted", 1, 102, 99, "q"), host("outdated", 0, 116, 99, "q"), host("silent", 0, 100, 99, "q"))
	s.Follow(survey(host("a", 0, 100, 10, "q"), host("b", 0, 100, 0, "q"), host("new queue", 0, 100, 50, "q"),
		host("restarted", 0, 100, 0, "q"), host("outdated", 0, 100, 0, "q"), host("silent", 0, 100, 0, "q")))
	checktest.Equal(t, "Rates", s.Rates, map[string]float64{"q": 12, "r": 3})
}

func TestResumeKeepsTheLatest(t *testing.T) {
	s := State{Pauses: []worker.Pause{{Queue: "0"}, {Queue: "other"}}}
	for i := range maxResumed + 1 {
		s.Resume(worker.Pause{Queue: fmt.Sprint(i)})
	}
	checktest.Equal(t, "Pauses", s.Pauses, []worker.Pause{{Queue: "other"}})
	checktest.Equal(t, "the number of resumptions, and the first queue", fmt.Sprintln(len(s.Resumed), s.Resumed[0].Queue), fmt.Sprintln(maxResumed, 1))
}

func TestFollower(t *testing.T) {
	// follow starts a follower. change edits the shared state and tells the follower, and returns the ids of the marks.
	follow := func(s *site, resume func(worker.Pause, time.Time) error) (f *Follower, change func(func(*State)) []string) {
		s.addWorker()
		s.others(nil)
		f = NewFollower("b")
		lists, place := &sharedlist.Set{Log: s.Worker.Logger}, NewPlace(membership.Options{Bucket: &shippingtest.Bucket{}})
		board := sharedlist.Open(lists, sharedlist.Options[State]{Kind: Board, Broker: "b", Changed: func(s State, _ bool) { f.Changed(s) },
			Place: place})
		before := State{}
		before.Resume(worker.Pause{Queue: "q", Job: "before the start"})
		is(s.t, "Add()", Board.Add(s.t.Context(), place, before), nil)
		boards := map[string]*sharedlist.List[State]{"b": board}
		var running sync.WaitGroup
		running.Go(func() {
			f.Run(s.t.Context(), Host{Worker: s.Worker, Peers: s.Peers, Boards: boards, Runs: s.Runs, Resume: resume})
		})
		s.t.Cleanup(running.Wait)
		return f, func(edit func(*State)) (ids []string) {
			var state State
			is(s.t, "Change()", board.Change(context.Background(), func(shared *State) error {
				edit(shared)
				state = *shared
				return nil
			}), nil)
			synctest.Wait()
			for _, m := range state.Cancelled {
				ids = append(ids, m.ID)
			}
			return ids
		}
	}
	scenario(t, "applies each new resumption once", func(t *testing.T, s *site) {
		var resumed []string
		_, change := follow(s, func(p worker.Pause, _ time.Time) error {
			resumed = append(resumed, fmt.Sprint(p.Queue, "/", p.Job, " ", p.ByCustomer))
			return nil
		})
		change(func(s *State) { s.Resume(worker.Pause{Queue: "q", Job: "job", ByCustomer: true}) })
		change(func(s *State) { s.Resume(worker.Pause{Queue: "unknown"}) })
		checktest.Equal(t, "the resumptions", resumed, []string{"q/job true"})
	})
	scenario(t, "removes the marks of messages that have ended", func(t *testing.T, s *site) {
		f, change := follow(s, nil)
		at := time.Now()
		s.record(row("ended", 1, ledger.Acked), row("unfinished", 1, ledger.Retried), row("other job", 1, ledger.Acked), row("ticket", 1, ledger.Acked))
		s.record(row("later", 1, ledger.Acked))
		change(func(state *State) {
			for _, target := range []worker.Target{{ID: "ended"}, {ID: "unfinished"}, {ID: "other job", Jobs: []string{"mail"}},
				{ID: "ticket", Ticket: "t"}, {ID: "later"}, {ID: "later"}} {
				is(t, "Cancel()", state.Cancel("q", worker.Mark{Target: target, At: at}, Terms{}), nil)
			}
		})
		unchanged := func(*State) {}
		checktest.Equal(t, "the marks", change(unchanged), []string{"unfinished", "other job", "ticket", "later"})
		marks := f.Marks()
		checktest.Equal(t, "Has() of a marked, a removed and a foreign message",
			[]bool{marks.Has("q", "later"), marks.Has("q", "ended"), marks.Has("r", "later")}, []bool{true, false, false})
		checktest.Equal(t, "Claim() of a removed mark", marks.Claim("q", worker.Mark{Target: worker.Target{ID: "ended"}, At: at}, nil), false)

		marks.Done("q", "later")
		time.Sleep(marksTick)
		synctest.Wait()
		checktest.Equal(t, "the marks after Done()", change(unchanged), []string{"unfinished", "other job", "ticket"})
		checktest.Equal(t, "the number of marks to remove", len(marks.done), 0)
	})
}

func TestOnlyAFullListDropsOldMarks(t *testing.T) {
	var s State
	old := worker.Mark{Target: worker.Target{ID: "old"}, At: time.Now().Add(-markLife - time.Second)}
	is(t, "Cancel()", s.Cancel("q", old, Terms{}), nil)
	add := func(i int) error {
		return s.Cancel("q", worker.Mark{Target: worker.Target{ID: fmt.Sprint(i)}, At: time.Now()}, Terms{})
	}
	for i := range maxMarks - 1 {
		is(t, "Cancel()", add(i), nil)
	}
	var marks Marks
	marks.set(s.Cancelled)
	checktest.Equal(t, "whether an old mark holds, and is strict", []bool{marks.Has("q", "old"), marks.IsStrict("q", old)}, []bool{true, true})
	is(t, "Cancel() in a full list", add(-1), nil)
	checktest.Equal(t, "the first mark", s.Cancelled[0].ID, "0")
	is(t, "Cancel() without an old mark", add(-2), drivers.ErrQuota)
}

func TestBoardKeepsTheMarksThatARestoreBringsBack(t *testing.T) {
	began := time.Now().Add(-time.Hour)
	backup := State{Pauses: []worker.Pause{{Queue: "resumed", Since: began}}}
	is(t, "Cancel()", backup.Cancel("q", worker.Mark{Target: worker.Target{ID: "ended since"}, At: began}, Terms{}), nil)
	own := State{Pauses: []worker.Pause{{Queue: "paused", Since: time.Now()}}}
	is(t, "Cancel()", own.Cancel("q", worker.Mark{Target: worker.Target{ID: "later"}, At: time.Now()}, Terms{}), nil)
	for range maxResumed {
		backup.Resume(worker.Pause{Queue: "other"})
		own.Resume(worker.Pause{Queue: "resumed"})
	}
	Board.Merge(&backup, own, began)
	checktest.Equal(t, "the pauses", backup.Pauses, own.Pauses)
	checktest.Equal(t, "the marks", []string{backup.Cancelled[0].ID, backup.Cancelled[1].ID}, []string{"ended since", "later"})
	checktest.Equal(t, "the number of resumptions", len(backup.Resumed), maxResumed)
}
