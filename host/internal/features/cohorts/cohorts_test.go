package cohorts_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

func TestDeadLettersHoldACohort(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		id, r := open(a.Client, cohorts.OpenRequest{Queue: "q", Hold: true}).ID, members("12", "0", "0")
		r.Seal, r.Messages[2].NotBefore.Time = true, time.Now().Add(time.Hour)
		add(a.Client, id, r)
		reaches := func(want string) {
			t.Helper()
			s.Pass(2 * time.Second)
			checktest.Equal(t, "the cohort", summary(a.Call("GET /v1/cohorts/"+id, nil)), want)
		}
		reaches("sealed {3 1 1 1 0}")
		a.Stop()
		command := s.Command("a") // with no host that could count these ends
		checktest.Must(command.Cancel(t.Context(), "q", id+".2"))(t)
		checktest.Equal(t, "the cancelled members", checktest.Must(command.Cohort(t.Context(), id))(t).Cancelled, 1)
		a = s.Start("a")
		reaches("sealed {3 0 1 1 1}")
		letters := checktest.Must(a.Dead(t.Context(), "q"))(t)
		checktest.OK(t, "dropping the letter",
			letters.DropDead(t.Context(), checktest.Must(letters.GetDead(t.Context(), id+".0"))(t)[0].Entry))
		reaches("done {3 0 1 1 1}")
	})
}

func TestCancelledCohortWaitsOnlyForRunningMembers(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		s.Restless("the delayed members stay at the broker")
		a := s.Start("a")
		var paths []string
		for _, payload := range []string{"sleep 200000", "0"} {
			id, r := open(a.Client, cohorts.OpenRequest{Queue: "q"}).ID, members(payload, "0")
			r.Messages[1].NotBefore.Time = time.Now().Add(time.Hour)
			add(a.Client, id, r)
			s.Pass(time.Second)
			checktest.Equal(t, "the state",
				featuretest.Read[cohort.Status](a.Call("POST /v1/cohorts/"+id+"/cancel", nil)).State, "cancelling")
			paths = append(paths, "GET /v1/cohorts/"+id)
		}
		s.Pass(2 * time.Minute)
		checktest.Equal(t, "the cohort whose member runs", summary(a.Call(paths[0], nil)), "cancelling {2 2 0 0 0}")
		checktest.Equal(t, "the other one", summary(a.Call(paths[1], nil)), "cancelled {2 0 1 0 1}")
		s.Pass(3 * time.Minute)
		checktest.Equal(t, "the cohort after that run", summary(a.Call(paths[0], nil)), "cancelled {2 0 1 0 1}")
	})
}

func TestOlderHosts(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		s.Restless("a delayed member stays at the broker")
		a := s.Start("a")
		leave := s.Pretend("oldest", `{"worker":"oldest"}`)
		a.Call("POST /v1/cohorts", `{"queue":"q"}`).Refused(http.StatusUnprocessableEntity, "host oldest runs an older guesthand")
		s.FailBucket(membership.Bucket, errDown)
		a.Call("POST /v1/cohorts", `{"queue":"q"}`).Refused(http.StatusBadGateway, errDown.Error())
		s.Fail(nil)
		leave()

		leave = s.Pretend("old", `{"worker":"old","cohorts":1}`) // it counts members, but does not tell which ones it holds
		id, r := open(a.Client, cohorts.OpenRequest{Queue: "q"}).ID, members("0")
		r.Messages[0].NotBefore.Time = time.Now().Add(time.Hour)
		add(a.Client, id, r)
		a.Call("POST /v1/cohorts/"+id+"/cancel", nil).OK()
		s.Pass(time.Minute)
		checktest.Equal(t, "the cohort beside that host", summary(a.Call("GET /v1/cohorts/"+id, nil)), "cancelling {1 1 0 0 0}")
		leave()
		s.Start("b")
		s.Pass(time.Minute)
		checktest.Equal(t, "the cohort beside a new host", summary(a.Call("GET /v1/cohorts/"+id, nil)), "cancelled {1 0 0 0 1}")
	})
}

func TestEachBrokerHasItsOwnCohorts(t *testing.T) {
	const brokers = `store = false
brokers = { second.driver = "second", bare.driver = "bare" }
queues = { far.broker = "second", bare.broker = "bare" }`
	featuretest.Run(t, brokers, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		var ids []string
		for i, queue := range []string{"q", "far", "q"} {
			ids = append(ids, open(a.Client, cohorts.OpenRequest{Queue: queue, Name: fmt.Sprint(queue, i)}).ID)
			s.Pass(time.Second)
		}
		checktest.Equal(t, "the list", listed(a.Client), []string{"q2", "far1", "q0"})
		for range 10 { // the stores are asked in any order
			for _, id := range ids {
				checktest.Equal(t, "the id", checktest.Must(a.Cohort(t.Context(), id))(t).ID, id)
			}
		}
		far := members("0")
		far.Queue = "far"
		a.Call("POST /v1/cohorts/"+ids[0]+"/messages", far).Refused(http.StatusUnprocessableEntity,
			"the cohort is at broker b, but queue far is not")
		a.Call("POST /v1/cohorts", `{"queue":"bare"}`).Refused(http.StatusUnprocessableEntity,
			"the broker of queue bare cannot store cohorts")
		_, counts := checktest.Must(a.Dead(t.Context(), "bare"))(t).(cohort.Letters)
		checktest.Equal(t, "the dead letters of a queue without a store are counted", counts, false)

		s.FailBucket(cohort.BucketName, errDown)
		s.Pass(5 * time.Second)
		a.Call("GET /v1/cohorts", nil).Refused(http.StatusBadGateway, "cohorts at broker ")
		_, err := a.AddMembers(t.Context(), ids[0], cohorts.NewMembers{Messages: []drivers.Message{{Job: "job"}}})
		if !errors.Is(err, errDown) || strings.Contains(err.Error(), "no message of this request") {
			t.Errorf("AddMembers() = %v, want the store's error without a promise", err)
		}
	})
}

// The label of the closing message lasts for as long as results are kept.
func TestIDOfTheClosingMessageLeadsToItsResult(t *testing.T) {
	featuretest.Run(t, "results.keep = '1m'\nledger.driver = 'none'", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		then := drivers.Message{Job: "job", Payload: []byte("0")}
		c := checktest.Must(a.OpenCohort(t.Context(), cohorts.NewCohort{Queue: "q", Then: then}))(t)
		closing := cohort.Closing(c, then).ID
		labelled := func(id string) bool {
			return checktest.Must(featuretest.Of[results.Results](a).StoreOf("q").Latest(t.Context(), "q", "", id))(t) != nil
		}
		checktest.Equal(t, "the label exists from the start", labelled(closing), true)
		s.Pass(2 * time.Minute)
		checktest.Equal(t, "the label exists after its time", labelled(closing), false)
		checktest.Must(a.AddMembers(t.Context(), c.ID, cohorts.NewMembers{Messages: []drivers.Message{then}, Seal: true}))(t)
		s.Pass(5 * time.Second)
		checktest.Equal(t, "the outcome", a.Ended(closing).Outcome, "success")
		checktest.Equal(t, "the member has a label", labelled(c.ID+".0"), false)
	})
}
