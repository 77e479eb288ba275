package trees_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

const listKey = "cancelled-trees"

func cancel(c featuretest.Client, id string) trees.Cancelled {
	return featuretest.Read[trees.Cancelled](c.Call("POST /v1/tree/cancel?id="+id, nil))
}

func failKey(s *featuretest.Site, name, key string) {
	s.Fail(func(c featuretest.Call) error {
		if c.Host == name && c.Key == key {
			return errDown
		}
		return nil
	})
}

func TestCancellationEndsATreeOnAllHosts(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		s.Restless("the other tree goes on")
		a := s.Start("a")
		a.Put(sending("m", dies, "later", "later", sleeps), sending("spared", "later", sleeps))
		s.Pass(5 * time.Second)
		b := s.Start("b")
		mark, began := treeOf(b.Client, "id=m").Mark, time.Now()
		checktest.Equal(t, "the answer", cancel(b.Client, "m.1"), trees.Cancelled{Mark: mark})
		s.Pass(time.Second)
		got := treeOf(a.Client, "id=m")
		checktest.Equal(t, "the counts", got.Counts, trees.Counts{Total: 5, Succeeded: 1, Dead: 1, Cancelled: 3})
		checktest.Between(t, "the time of the cancellation", got.CancelledAt.Sub(began), -time.Millisecond, 5*time.Second)
		spared := treeOf(a.Client, "id=spared")
		checktest.Equal(t, "the other tree", []any{spared.CancelledAt.IsZero(), spared.Counts},
			[]any{true, trees.Counts{Total: 3, Succeeded: 1, Waiting: 1, Running: 1}})
		checktest.Equal(t, "the audit log has the mark", strings.Contains(b.Log.String(), "tree="+mark), true)
		checktest.Equal(t, "a host has warned of delays", strings.Contains(b.Log.String(), "only at their time"), false)

		cancel(a.Client, "m")
		checktest.Equal(t, "the list after a repeat", string(checktest.Must(s.Bucket(membership.Bucket).Get(t.Context(), []byte(listKey)))(t)),
			fmt.Sprintf(`{"trees":[{"tree":%q,"at":%d}],"revisions":[%[2]d]}`, mark, got.CancelledAt.UnixMilli()))

		// A replay must not make the dead letter vanish.
		letters := checktest.Must(a.Dead(t.Context(), "q"))(t)
		checktest.OK(t, "the replay", letters.ReplayDead(t.Context(), checktest.Must(letters.GetDead(t.Context(), "m.0"))(t)[0].Entry))
		s.Pass(time.Second)
		if reason := checktest.Must(letters.GetDead(t.Context(), "m.0"))(t)[0].Reason; !strings.Contains(reason, "its tree was cancelled") {
			t.Errorf("after a replay, the dead letter has the reason %q", reason)
		}
	})
}

func TestLimitedTokenCancelsOnlyItsJobs(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(sending("m", "later", sleeps))
		s.Pass(time.Second)
		cancel(a.As("FIRST"), "m")
		s.Pass(time.Second)
		checktest.Equal(t, "the counts", treeOf(a.Client, "id=m").Counts, trees.Counts{Total: 3, Succeeded: 1, Waiting: 1, Running: 1})
		for token, want := range map[string]bool{"ADMIN": false, "FIRST": true, "JOBS": false} {
			at := treeOf(a.As(token), "id="+treeOf(a.Client, "id=m").Mark).CancelledAt
			checktest.Equal(t, "the tree is cancelled for the token "+token, !at.IsZero(), want)
		}
		checktest.OK(t, "ending the delay", a.Promote(t.Context(), "q", "m.0"))
		s.Pass(time.Second)
		cancel(a.As("JOBS"), "m.0")
		s.Pass(time.Second)
		checktest.Equal(t, "the messages after both", ids(treeOf(a.Client, "id=m").FollowUps), []string{"m.0 succeeded", "m.1 cancelled"})
	})
}

func TestTokenOfAPlanCancelsOnlyItsHandlers(t *testing.T) {
	const plan = `acme = { token = "env:ACME", roles = ["read", "send"], plans = ["basic"], customer = "acme" }
[plans.basic]`
	featuretest.Run(t, settings+plan, func(t *testing.T, s *featuretest.Site) {
		s.Restless("the messages that the token may not cancel stay")
		a := s.Start("a")
		m := sending("m", "later")
		for _, customer := range []string{"acme", "bolt"} {
			a.DeployFor("basic", customer, "of-"+customer, hosttest.Puppet(t))
			m.Payload = append(m.Payload, hosttest.Op('s', "q of-"+customer+"\nDelay: 1h", 0, succeeds)...)
		}
		a.Put(m)
		s.Pass(time.Second)
		a.As("ACME").Call("POST /v1/tree/cancel?id=m.2", nil).Refused(http.StatusNotFound, "no host or broker knows")
		cancel(a.As("ACME"), "m.1")
		s.Pass(time.Second)
		checktest.Equal(t, "the messages", ids(treeOf(a.Client, "id=m").FollowUps), []string{"m.0 waiting", "m.1 cancelled", "m.2 waiting"})
	})
}

func TestOlderHostPreventsACancellation(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(delayed("m"))
		leave := s.Pretend("old", `{"worker":"old"}`)
		a.Call("POST /v1/tree/cancel?id=m", nil).Refused(http.StatusUnprocessableEntity, "host old runs an older guesthand")
		failKey(s, "a", "host.old")
		a.Call("POST /v1/tree/cancel?id=m", nil).Refused(http.StatusBadGateway, errDown.Error())
		leave()
		checktest.Equal(t, "the tree is not cancelled", treeOf(a.Client, "id=m").CancelledAt.IsZero(), true)
	})
}

// A host that does not know of the cancellation would run a message that is woken.
func TestDelaysStayWhileAHostIsSilent(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(delayed("m"))
		s.Pretend("mute", `{"worker":"mute","trees":true}`)
		checktest.Equal(t, "the silent hosts", cancel(a.Client, "m").Silent, []string{"mute"})
		s.Pass(time.Second)
		checktest.Equal(t, "the state before its time", treeOf(a.Client, "id=m").State, trees.Running)
		checktest.Equal(t, "the outcome at its time", a.Ended("m").Outcome, trees.Stopped)
	})
}

func TestCancellationThatIsNotStoredFails(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(delayed("m"))
		for _, key := range []string{listKey, listKey + ".version"} {
			failKey(s, "a", key)
			a.Call("POST /v1/tree/cancel?id=m", nil).Refused(http.StatusBadGateway, "could not be marked as cancelled: the store is down")
		}
		s.Fail(nil)
		checktest.Equal(t, "the silent hosts after a repeat", cancel(a.Client, "m").Silent, nil)
		checktest.Equal(t, "the outcome", a.Ended("m").Outcome, trees.Stopped)
	})
}

func TestHostThatMissesTheQuestionReadsTheList(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(featuretest.Message("m", "", sleeps))
		s.Pass(time.Second)
		b := s.Start("b")
		failKey(s, "a", listKey)
		checktest.Equal(t, "the silent hosts", cancel(b.Client, "m").Silent, []string{"a"})
		s.Pass(time.Minute)
		checktest.Equal(t, "the warnings", strings.Count(a.Log.String(), "cannot read the cancelled trees"), 1)
		checktest.Equal(t, "the state meanwhile", treeOf(a.Client, "id=m").State, trees.Running)
		s.Fail(nil)
		s.Pass(6 * time.Second)
		checktest.Equal(t, "the state afterwards", treeOf(a.Client, "id=m").State, trees.Stopped)
	})
}

func TestCommandCancelsWhileNoHostRuns(t *testing.T) {
	for _, driver := range []string{"memory", "alone"} {
		featuretest.Run(t, "brokers.b.driver = '"+driver+"'"+settings, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			a.Put(delayed("m"), delayed("spared"))
			a.Stop()
			command, query := featuretest.Of[trees.Trees](s.Command("a")), trees.Query{ID: "m"}
			reader := featuretest.Of[trees.Trees](s.Command("a"))
			checktest.Must(command.CancelTree(t.Context(), query))(t)
			checktest.Equal(t, "another command sees it", checktest.Must(reader.Tree(t.Context(), query))(t).CancelledAt.IsZero(), false)
			failKey(s, "c", listKey)
			checktest.Equal(t, "the doubts while the store is down",
				checktest.Must(featuretest.Of[trees.Trees](s.Command("c")).Tree(t.Context(), query))(t).Missing,
				[]string{"the store does not say now whether the tree is cancelled"})
			a = s.Start("a")
			checktest.Equal(t, driver+": the outcomes", []string{a.Ended("m").Outcome, a.Ended("spared").Outcome},
				[]string{trees.Stopped, "success"})
		})
	}
}

func TestCancellationNeedsAStore(t *testing.T) {
	featuretest.Run(t, "brokers.b.driver = 'bare'\nstore = false", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(delayed("m"))
		a.Call("POST /v1/tree/cancel?id=m", nil).Refused(http.StatusUnprocessableEntity, "no broker can store that a tree is cancelled")
	})
}

// The newest message would do the work of the older one.
func TestCancelledTreeLeavesADebouncedMessageOfAnother(t *testing.T) {
	featuretest.Run(t, "handlers.job.debounce.wait = '30s'", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for _, id := range []string{"older", "newest"} {
			a.Put(sending(id, succeeds))
			s.Pass(5 * time.Second)
		}
		cancel(a.Client, "newest")
		s.Pass(2 * time.Minute)
		checktest.Equal(t, "the messages", ids(append(treeOf(a.Client, "id=older").FollowUps, treeOf(a.Client, "id=newest").FollowUps...)),
			[]string{"newest.0 cancelled", "older.0 succeeded"})
	})
}

func TestFullListDropsATreeThatIsOver(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(sending("dead", "12", "later"), sending("over", "later"), delayed("next"))
		s.Pass(time.Second)
		dead, over := cancel(a.Client, "dead").Mark, cancel(a.Client, "over").Mark
		s.Pass(time.Second)
		b := s.Bucket(membership.Bucket)
		stored := func() string { return string(checktest.Must(b.Get(t.Context(), []byte(listKey)))(t)) }
		entries, _, _ := strings.Cut(stored(), `],"revisions"`)
		padding := strings.Repeat("x", sharedlist.MaxBytes-len(entries)-60)
		full := fmt.Sprintf(`%s,{"tree":%q,"at":%d}]}`, entries, padding, time.Now().UnixMilli())
		checktest.OK(t, "filling the list", errors.Join(b.Put(t.Context(), []byte(listKey), []byte(full), 0),
			b.Put(t.Context(), []byte(listKey+".version"), []byte("full"), 0)))
		cancel(a.Client, "next")
		checktest.Equal(t, "which trees stay", []bool{strings.Contains(stored(), dead), strings.Contains(stored(), over)}, []bool{true, false})
	})
}
