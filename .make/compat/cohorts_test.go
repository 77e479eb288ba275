package compat_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// The release dies after a run has opened a cohort, while it waits to send an ordinary message to a broker that does not answer.
func TestCohortOfACrashedRun(t *testing.T) {
	t.Parallel()
	far := redistest.Start(t)
	config := startBroker(t, "redis") + mixedConfig + fmt.Sprintf(`
[brokers.far]
driver = "redis"
url = %q
[queues.far]
broker = "far"
[queues.busy]
broker = "main"
lease = "5s"
retry = { max_stalls = 100 }
`, far.URL) + newWitness(t).handler("probe") + "send = ['work', 'far']\n"
	old := released.start(t, newSite(t, config, probes(t, "probe")))
	far.Pause()
	old.send(t, message{queue: "busy", id: "crashed", do: "cohortAndFar"})
	old.ran(t, "crashed.2", 1)
	old.signal(t, syscall.SIGKILL)
	far.Resume()

	young := current.start(t, newSite(t, config, probes(t, "probe")))
	id := young.result(t, "crashed")
	type cohort struct {
		ID    string
		Total int
	}
	expect(t, "the cohorts after the repeated run", fmt.Sprint(items[cohort](t, young, "/v1/cohorts")), fmt.Sprint([]cohort{{id, 2}}))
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
