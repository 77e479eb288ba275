package shipping_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// oneTry makes a dead letter of each message that spends an attempt.
const oneTry = sitetest.Embedded + `
[admin]
listen = "none"
[store]
handlers = true
key = "file:store.key"
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
`

func startWithOneTry(t *testing.T, more string, before ...string) (*sitetest.Site, *sitetest.Process) {
	t.Helper()
	s := sitetest.New(t, oneTry+more)
	s.Write("store.key", "sixteen or more random characters")
	for _, command := range before {
		s.Must(command)
	}
	return s, s.Start()
}

// writeVersion writes VERSION.wasm, from a script of testdata/canary.
func writeVersion(s *sitetest.Site, script, version string) string {
	s.T.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "canary", script))
	if err != nil {
		s.T.Fatal(err)
	}
	s.Write(version+".wasm", string(guest.JavaScript(script, bytes.ReplaceAll(text, []byte("VERSION"), []byte(version)))))
	return version + ".wasm"
}

func versionsIn(s *sitetest.Site, job string) shipping.Versions {
	s.T.Helper()
	all, err := s.Client().Shipping().Versions(s.T.Context(), job)
	if err != nil {
		s.T.Fatal(err)
	}
	return all
}

// giveAllTo makes a module the canary for all messages, until the test decides. The command that began it is killed.
func giveAllTo(s *sitetest.Site, module, job string) {
	s.T.Helper()
	command := s.Launch(s.Command("deploy", module, "--job", job, "--canary", "100%", "--successes", "0", "--failures", "0"))
	defer command.Kill()
	awaitCanary(s, job)
}

func awaitCanary(s *sitetest.Site, job string) {
	s.T.Helper()
	hosttest.Eventually(s.T, 5*sitetest.Patience, "the canary to run", func() bool {
		all := versionsIn(s, job)
		return all.Canary != nil && all.Canary.State == "running" && all.Hosts[0].State == shipping.Ready
	})
}

func awaitCounts(s *sitetest.Site, job string, succeeded, failed int) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, fmt.Sprintf("%d successes and %d failures of the canary", succeeded, failed), func() bool {
		c := versionsIn(s, job).Canary
		return c.Succeeded == succeeded && c.Failed == failed
	})
}

func TestAFailedCanaryLeavesNoRow(t *testing.T) {
	t.Parallel()
	db := pgtest.Shared(t)
	db.Exec("CREATE TABLE written (what text, version text); CREATE TABLE deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
	s, _ := startWithOneTry(t, fmt.Sprintf(`
[databases.main]
url = %q
pool = 1
[handlers.job]
timeout = "5s"
sql = { database = "main", transaction = true }
send = ["q"]
unique = true
`, db.URL), "migrate")
	s.Write("note.wasm", string(guest.JavaScript("note.js", []byte("export default (message) => message.text"))))
	s.Must("deploy", "note.wasm")
	s.Must("deploy", writeVersion(s, "ledger.js", "good"), "--job", "job")
	giveAllTo(s, writeVersion(s, "ledger.js", "broken"), "job")

	if got := s.SendAndWait("job", "throws"); !strings.HasPrefix(got, "good 1 no state") {
		t.Errorf("the sender got %q, want the serving version's first attempt, without a state", got)
	}
	failures := []string{"commit fails", "loops", "permanent", "reject", "sends to no queue"}
	var members []drivers.Message
	for _, text := range append(failures, "works") {
		members = append(members, drivers.Message{Job: "job", Payload: []byte(text)})
	}
	s.SendAll("q", members)
	s.Idle()
	awaitCounts(s, "job", 1, len(failures)+1)

	want := strings.Join(append(failures, "throws"), " good\n") + " good\nworks broken"
	if got := db.Query(`SELECT what || ' ' || version FROM written ORDER BY what COLLATE "C"`); got != want {
		t.Errorf("the table has\n%s\nwant\n%s", got, want)
	}
	var notes []string
	for _, run := range s.Runs("--job", "note") {
		notes = append(notes, string(run.Result))
	}
	slices.Sort(notes)
	if got := strings.Join(notes, "\n"); got != want {
		t.Errorf("the follow-up messages are\n%s\nwant\n%s", got, want)
	}
	if dead := s.Dead("q"); len(dead) > 0 {
		t.Errorf("there are %d dead letters, want none; the first died of %s", len(dead), dead[0].Reason)
	}
	fellBack := slices.DeleteFunc(s.Runs("--job", "job"), func(r ledger.Row) bool { return r.Settlement != ledger.FellBack })
	if len(fellBack) != len(failures)+1 || len(s.Waiting()) > 0 {
		t.Errorf("%d runs fell back and %d messages wait, want %d and none", len(fellBack), len(s.Waiting()), len(failures)+1)
	}
}

func TestACohortCountsEachMemberOfACanaryOnce(t *testing.T) {
	t.Parallel()
	s, _ := startWithOneTry(t, "")
	s.Write("good.wasm", string(sitetest.Lettered(t, 'A')))
	s.Write("puppet.wasm", string(hosttest.Puppet(t)))
	s.Write("report.wasm", string(guest.JavaScript("report.js", []byte("export default (message) => message.text"))))
	s.Must("deploy", "report.wasm")
	s.Must("deploy", "good.wasm", "--job", "job")
	giveAllTo(s, "puppet.wasm", "job")
	s.Write("members", "0\n1\n0\n1\n1\n") // the puppet returns the number
	s.Must("send", "q", "job", "--lines", "members", "--then", "report", "--wait")
	s.Idle()
	reports := s.Runs("--job", "report")
	if len(reports) != 1 || !strings.Contains(string(reports[0].Result), `"total":5,"waiting":0,"succeeded":5,"dead":0`) {
		t.Errorf("the closing runs are %+v, want one for five successes", reports)
	}
	awaitCounts(s, "job", 2, 3)
}

func TestDurableMessagesStayOnTheirVersion(t *testing.T) {
	t.Parallel()
	shop := sitetest.NewShop(t, "", nil)
	s, process := startWithOneTry(t, fmt.Sprintf("[handlers.job]\ndurable = true\nconfig = { shop = %q }\n%s", shop.URL, sitetest.Allowing(shop.Server)))
	asleep := func(order string) string {
		id := s.SendTo("q", "job", order+" sleeps")
		hosttest.Eventually(t, sitetest.Patience, order+" to sleep", func() bool { return len(s.Runs("--id", id)) == 1 })
		return id
	}
	wakesOn := func(id, want string) {
		t.Helper()
		s.Must("promote", "q", id)
		hosttest.Eventually(t, sitetest.Patience, id+" to end", func() bool { return s.Runs("--id", id)[0].Final() })
		if got := string(s.Runs("--id", id)[0].Result); got != want {
			t.Errorf("the message has ended on the %q version, want %q", got, want)
		}
	}
	s.Must("deploy", writeVersion(s, "order.js", "old"), "--job", "job")
	begunBefore := asleep("1")
	giveAllTo(s, writeVersion(s, "order.js", "new"), "job")
	begunOnCanary := asleep("2")
	process.Stop()
	s.Start()
	wakesOn(begunOnCanary, "new")
	wakesOn(begunBefore, "old")
	awaitCanary(s, "job")

	for _, payload := range []string{"3 fails-early", "4 fails-late"} {
		if got := s.SendAndWait("job", payload); !strings.HasPrefix(got, "old") {
			t.Errorf("%s: the sender got %q, want the result of the serving version", payload, got)
		}
	}
	// The serving version would charge a second time, so this message waits for a version that makes the canary's calls.
	differs := s.SendTo("q", "job", "5 differs")
	awaitCounts(s, "job", 1, 3)
	awaitStatus(s, "version 1 cannot run them")
	s.Says("rollback job", 0, "may sleep on version 2 until")
	s.Says("versions job", 0, "may sleep on version 2 until")
	s.Must("deploy", "new.wasm", "--job", "job")
	hosttest.Eventually(t, sitetest.Patience, "a dead letter", func() bool { return len(s.Dead("q")) > 0 })
	if got := s.LetterOf(differs).Reason; !strings.Contains(got, "as asked") {
		t.Errorf("the message has died of %q, want the error of the version that now serves", got)
	}
	for order, want := range map[string]string{"1": "charge label", "2": "charge label", "3": "charge label", "4": "charge label", "5": "new"} {
		if got := shop.Called(order); got != want {
			t.Errorf("the requests for order %s are %q, want %q", order, got, want)
		}
	}
	shop.Check(t)
}

// Each canary is in another language than the version before it.
func TestCanariesInAllLanguages(t *testing.T) {
	t.Parallel()
	s, _ := startWithOneTry(t, "[handlers.job]\nstart_timeout = \"2m\"")
	s.Write("job.ts", `export default (): string => "typescript";`)
	s.Write("job.py", "def handle(message):\n    return 'python'\n")
	s.Write("go.wasm", string(hosttest.Shop(t, "")))
	s.Must("build", "job.ts", "-o", "typescript.wasm")
	s.Must("build", "job.py", "-o", "python.wasm")
	s.Must("deploy", "python.wasm", "--job", "job")
	for _, step := range []struct {
		module, serves string
		status         int
	}{{"go.wasm", "python", 1}, {"typescript.wasm", "typescript", 0}, {"python.wasm", "python", 0}} {
		command := s.Launch(s.Command("deploy", step.module, "--job", "job", "--canary", "100%", "--successes", "1", "--failures", "1"))
		awaitCanary(s, "job")
		during := s.SendAndWait("job", "no order") // the shop cannot read this
		status := command.Wait()
		after := s.SendAndWait("job", "no order")
		if status != step.status || strings.TrimSpace(during) != step.serves || after != during {
			t.Errorf("%s: deploy exited with %d, and the results were %q and %q; want %d and %q\n%s",
				step.module, status, during, after, step.status, step.serves, command.All())
		}
	}
}
