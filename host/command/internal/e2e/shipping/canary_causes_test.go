package shipping_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// startWithSteps starts a host that serves the version "old" of steps.js.
func startWithSteps(t *testing.T) *sitetest.Site {
	t.Helper()
	t.Parallel()
	s, _ := startWithOneTry(t, "[handlers.job]\nsend = ['q']\ntimeout = '1h'\n[schedules.nightly]\nqueue = 'q'\njob = 'job'\ncron = '0 0 29 2 *'")
	s.Must("deploy", writeVersion(s, "steps.js", "old"), "--job", "job")
	return s
}

// beginCanary deploys a canary that only the test ends, unless flags say otherwise.
func beginCanary(s *sitetest.Site, module, share string, flags ...string) *sitetest.Process {
	s.T.Helper()
	command := s.Launch(s.Command(append([]string{"deploy", module, "--job", "job", "--canary", share, "--successes", "0", "--failures", "0"}, flags...)...))
	awaitCanary(s, "job")
	return command
}

func sendOrders(s *sitetest.Site, n int) {
	s.T.Helper()
	var orders []drivers.Message
	for i := range n {
		orders = append(orders, drivers.Message{Job: "job", Payload: fmt.Append(nil, "order ", i)})
	}
	s.SendAll("q", orders)
}

// ends counts the runs of the job by their settlement and result.
func ends(s *sitetest.Site) map[string]int {
	s.T.Helper()
	all := map[string]int{}
	for _, r := range s.Runs("--job", "job", "-n", "1000") {
		all[strings.TrimSpace(r.Settlement+" "+string(r.Result))]++
	}
	return all
}

func awaitStatus(s *sitetest.Site, text string) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, "the status to say "+text, func() bool {
		out, _, _ := s.Do("status")
		return strings.Contains(out, text)
	})
}

func TestACanaryGetsTheStepsThatItAdds(t *testing.T) {
	s := startWithSteps(t)
	beginCanary(s, writeVersion(s, "steps.js", "adds-cohort"), "50%")
	sendOrders(s, 40)
	hosttest.Eventually(t, sitetest.Patience, "each order of the canary to have a receipt and a closing message", func() bool {
		all := ends(s)
		return all["acked old"] < 40 && all["acked adds-cohort"] == 3*(40-all["acked old"])
	})
	if all := ends(s); len(all) != 2 {
		t.Errorf("the runs are %v, want only successes", all)
	}
}

func TestACanaryGetsItsNewTasksOfCelery(t *testing.T) {
	t.Parallel()
	s, _ := startWithOneTry(t, "handler = 'job'\n[handlers.job]\nsend = ['q']\nstart_timeout = '2m'")
	const tasks = "import celery\napp = celery.Celery()\napp.conf.task_default_queue = 'q'\n@app.task(name='other')\ndef other(): pass\n" +
		"@app.task(name='order')\ndef order():\n"
	s.Write("old.py", tasks+"    pass\n")
	s.Write("new.py", tasks+"    receipt.delay()\n@app.task(name='receipt')\ndef receipt(): pass\n")
	s.Must("build", "old.py", "-o", "old.wasm")
	s.Must("build", "new.py", "-o", "new.wasm")
	s.Must("deploy", "old.wasm", "--job", "job")
	beginCanary(s, "new.wasm", "50%")
	call := func(task string, n int) []ledger.Row {
		s.SendAll("q", slices.Repeat([]drivers.Message{{Job: task, Payload: []byte("[[], {}, {}]"), Headers: drivers.Header{"task": {task}}}}, n))
		hosttest.Eventually(t, sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
		return slices.DeleteFunc(s.Runs("-n", "1000"), func(r ledger.Row) bool { return r.Name != "receipt" })
	}
	receipts := call("order", 30)
	if len(receipts) == 0 || slices.ContainsFunc(receipts, func(r ledger.Row) bool { return r.Settlement != ledger.Acked }) {
		t.Errorf("the runs of the new task are %+v, want only successes", receipts)
	}
	call("receipt", 10) // from a producer that is updated already
	if dead := s.Dead("q"); len(dead) > 0 {
		t.Errorf("there are %d dead letters, want none; the first died of %s", len(dead), dead[0].Reason)
	}
}

func TestALaterDeployFinishesWhatACanaryHasSent(t *testing.T) {
	s := startWithSteps(t)
	command := beginCanary(s, writeVersion(s, "steps.js", "adds-badly"), "100%", "--failures", "1")
	s.SendAndWait("job", "order 1")
	if status := command.Wait(); status != sitetest.ExitNotFine || !strings.Contains(command.All(), "as asked") {
		t.Errorf("deploy exits with %d, want a rollback for the second step:\n%s", status, command.All())
	}
	awaitStatus(s, "messages that a canary has sent or begun wait")
	s.Must("deploy", writeVersion(s, "steps.js", "adds"), "--job", "job")
	s.Says("status", 0, "no problems")
	hosttest.Eventually(t, sitetest.Patience, "the receipt", func() bool { return ends(s)["acked adds"] == 1 })
}

func TestABrokenCanaryDoesNotStopTheJob(t *testing.T) {
	s := startWithSteps(t)
	const orders = 60
	done := 0
	awaitOld := func(what string, n int) {
		t.Helper()
		done += n
		hosttest.Eventually(t, sitetest.Patience, what, func() bool { return ends(s)["acked old"] == done })
	}
	beginCanary(s, writeVersion(s, "steps.js", "hangs"), "25%", "--patience", "1h")
	sendOrders(s, 3*orders)
	awaitOld("all messages but those in a quarter of the 16 slots", 3*orders-4)
	again := beginCanary(s, "hangs.wasm", "25%")
	again.WaitFor("runs as a canary already")
	s.Must("canary", "job", "--reject")
	awaitOld("the interrupted messages", 4)

	for version, cause := range map[string]string{"hangs": "had not ended after 2s", "pauses": "pause: as asked"} {
		command := beginCanary(s, writeVersion(s, "steps.js", version), "50%", "--failures", "2", "--patience", "2s")
		sendOrders(s, orders)
		if status := command.Wait(); status != sitetest.ExitNotFine || !strings.Contains(command.All(), cause) {
			t.Errorf("deploy exits with %d, want a rollback with %q:\n%s", status, cause, command.All())
		}
		awaitOld("all messages after a canary that "+version, orders)
	}
	s.Says("remove job", 0, "still gets messages from [schedules.nightly]")
}

func TestNamingAVersion(t *testing.T) {
	s := startWithSteps(t)
	s.Must("deploy", "old.wasm", "--job", "job", "--label", "2")
	s.Must("deploy", "old.wasm", "--job", "job", "--label", "3")
	s.Must("deploy", writeVersion(s, "steps.js", "new"), "--job", "job")
	s.Says("versions job", 0, "version 1 was also deployed as 2")
	s.Says("rollback job 2", sitetest.ExitNotFine, "--number or --label")
	s.Says("rollback job 2 --label 2", sitetest.ExitUsage, "only once")
	s.Says("rollback job --number 0", sitetest.ExitUsage, "at least 1")
	s.Says("rollback job --label=", sitetest.ExitUsage, "is empty")
	s.Says("rollback job --label 2", 0, "version 1 serves")
	s.Says("rollback job --number 2", 0, "version 2 serves")
}
