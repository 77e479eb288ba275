package compat_test

import (
	"net/http"
	"strings"
	"testing"
)

// A host without cohorts would end members without counting them. So no cohort opens or grows from outside while one runs.
func TestCohortsBesideTheRelease(t *testing.T) {
	t.Parallel()
	config := startBroker(t, "redis") + mixedConfig + newWitness(t).handler("probe")
	young := current.start(t, newSite(t, config, probes(t, "probe")))
	open := request{method: "POST", path: "/v1/cohorts", body: `{"queue":"held"}`}
	id := decode[struct{ ID string }](t, young.call(t, open)).ID
	add := request{method: "POST", path: "/v1/cohorts/" + id + "/messages", body: `{"messages":[{"job":"none"}]}`}

	old := released.start(t, newSite(t, config, probes(t, "probe")))
	seeEachOther(t, old, young)
	if out, err := old.try(open); err == nil && out.status == http.StatusOK {
		t.Skip("the release has cohorts")
	}
	for _, r := range []request{open, add} {
		if out, err := young.try(r); out.status != http.StatusUnprocessableEntity || !strings.Contains(out.stdout, "upgrade all hosts") {
			t.Errorf("%s: %d %s %v, want a refusal that names the older host", r.path, out.status, out.stdout, err)
		}
	}
	old.stop(t)
	young.eventually(t, func() error {
		out, err := young.try(open)
		if err != nil {
			return err
		}
		return equal("the status without the older host", out.status, http.StatusOK)
	})
	expect(t, "the number of the first member", decode[struct{ First int }](t, young.call(t, add)).First, 0)
	young.stop(t)
}

// A cohort that one version has begun ends on the other one.
func TestCohortsAreHandedOver(t *testing.T) {
	t.Parallel()
	config := startBroker(t, "redis") + mixedConfig + newWitness(t).handler("probe") + "send = ['work']\n"
	old := released.start(t, newSite(t, config, probes(t, "probe")))
	young := current.start(t, newSite(t, config, probes(t, "probe")))
	seeEachOther(t, old, young)
	for _, hosts := range [][2]*host{{old, young}, {young, old}} {
		from, to := hosts[0], hosts[1]
		giveWork(t, from, to)
		from.send(t, message{id: from.name, do: "cohort"})
		id := from.result(t, from.name)
		from.ran(t, from.name+".1", 1)
		from.ran(t, from.name+".2", 1)

		giveWork(t, to, from)
		to.promote(t, from.name+".2")
		expect(t, "the cohort of "+from.name, to.result(t, id+".end"), "done succeeded,succeeded")
	}
	young.stop(t)
	old.stop(t)
}
