package fleet_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const cohortConfig = `%s
[admin]
listen = %q
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[queues.other]
broker = "b"
[handlers.work]
payload = "1KiB"
send = ["q", "other"]
`

// cohortScript returns its payload, or runs it if that is a text. A closing message returns the results of its members.
const cohortScript = `export default function (m) {
	const ended = m.endedCohort;
	if (ended) return ended.state + "(" + [...guesthand.cohortMembers(ended.id)].map((x) => x.text || x.state) + ")";
	const add = (cohort, payload, queue = "q") => guesthand.send({ queue, job: "work", payload, cohort });
	const open = (cohort) => guesthand.openCohort({ queue: "q", job: "work", cohort });
	const value = m.json();
	if (value < 0 && m.attempt === 1) throw guesthand.permanent("no customer " + -value);
	return typeof value === "string" ? eval(value) : m.text;
}`

const inMemory = "[brokers.b]\ndriver = 'memory'"

type cohortSite struct{ *sitetest.Site }

func newCohortSite(t *testing.T, broker, listen string) cohortSite {
	s := cohortSite{sitetest.New(t, fmt.Sprintf(cohortConfig, broker, listen))}
	hosttest.Install(t, s.Plugin(""), "work", guest.JavaScript("work.js", []byte(cohortScript)))
	s.Start()
	s.AwaitLoaded("work")
	return s
}

// run runs a command that prints an id.
func (s cohortSite) run(command string) string {
	s.T.Helper()
	return strings.TrimSpace(s.Must(strings.Fields(command)...))
}

// reaches waits until a cohort has a state and counts: total, waiting, succeeded, dead and cancelled.
func (s cohortSite) reaches(id, want string) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, "a cohort that is "+want, func() bool {
		c, err := s.Client().Cohort(s.T.Context(), id)
		if err != nil {
			s.T.Fatal(err)
		}
		return fmt.Sprint(c.State, " ", c.Counts) == want
	})
}

func (s cohortSite) hasLetters(n int) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, fmt.Sprint(n, " dead letters"), func() bool { return len(s.Dead("q")) == n })
}

func TestCohortCommands(t *testing.T) {
	t.Parallel()
	for _, broker := range []string{"embedded", "redis"} {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			s := newCohortSite(t, sitetest.EveryBroker[broker].Start(t), "none")
			s.Write("rows", "1\n-2\n-3\n")

			held := s.run("send q work --lines rows --then work --hold")
			s.reaches(held, "sealed {3 0 1 2 0}")
			s.hasLetters(2)
			s.Says("cohorts members --state dead "+held, 0, held+".1", "no customer 2", "no customer 3")
			s.run("pause q")
			s.run("dead replay q " + held + ".1")
			s.reaches(held, "sealed {3 1 1 1 0}")
			s.run("dead drop q --cohort " + held)
			s.run("resume q")
			s.Says("cohorts --wait "+held, sitetest.ExitNotFine, "done(1,-2,dead)", "1 of 3 members have not succeeded", "--state dead")

			s.run("pause q")
			cancelled := s.run("send q work --lines rows --then work")
			s.Says("cohorts cancel "+cancelled, 0, "cancelling")
			s.run("resume q")
			s.Says("cohorts --wait "+cancelled, sitetest.ExitNotFine, "cancelled(cancelled,cancelled,cancelled)")

			stepwise := s.run("cohorts open q --then work")
			s.run("send q work --payload 1 --delay 1h --cohort " + stepwise)
			s.run("send other work --payload 2 --priority high --cohort " + stepwise)
			s.run("cancel q " + stepwise + ".0")
			s.reaches(stepwise, "open {2 0 1 0 1}")
			s.run("cohorts seal " + stepwise)
			s.Says("cohorts --wait "+stepwise, sitetest.ExitNotFine, "done(cancelled,2)", "cohorts members "+stepwise+"\n")

			s.Says("cohorts --wait "+s.run("cohorts open q --then work --expire 1s"), sitetest.ExitNotFine, "expired()")
			s.Says("cohorts", 0, held, cancelled, stepwise, "rows")
			s.Says("cohorts delete "+held, 0, held, "done")
			if list := s.run("cohorts"); strings.Contains(list, held) {
				t.Errorf("the list still has the deleted cohort %s: %s", held, list)
			}
		})
	}
}

func TestCohortErrors(t *testing.T) {
	t.Parallel()
	s := newCohortSite(t, inMemory, "none")
	s.Write("bad", "1\n\n{\"a\":\n")
	s.Says("send q work --lines bad --then work", sitetest.ExitUsage, "bad: line 3 is not JSON", "nothing was sent")
	s.Write("many", strings.Repeat("1\n", host.MaxMembers+1))
	s.Says("send q work --lines many --then work", sitetest.ExitUsage, "at most 1000000 members", "nothing was sent")
	s.Write("large", "1\n"+strings.Repeat("1", 2000)+"\n3\n")
	s.Says("send q work --lines large", sitetest.ExitUsage, "over the handler's limit", "sent 2 of 3; refused: line 2;")
	s.Says("send q work --lines large --then work", sitetest.ExitUsage, "message 2 of 3", "sent 0 of 3; refused: line 1 to 3;", "not sealed")
	s.Write("empty", "")
	s.Says("send q work --lines empty --then work --wait", 0, "done()")

	done := s.run("send q work --payload 1 --name one --wait")
	s.Says("send q work --cohort "+done, sitetest.ExitUsage, "is done, so only its members can add", "sent 0 of 1")
	s.Says("send q work --cohort nothing", sitetest.ExitUsage, `there is no cohort "nothing"`, "sent 0 of 1")
	s.Says("send q work --header Guesthand-Cohort="+done, sitetest.ExitUsage, "not one that a producer can set")
	if status, answer := s.Post("/v1/cohorts/"+done+"/cancel", nil, ""); status != http.StatusConflict {
		t.Errorf("cancelling a cohort that is done: %d %s, want 409", status, answer)
	}
	for script, want := range map[string]string{
		"add(open(),1),add('" + done + "',1)":          "only its members can add to it; no message of this run was sent",
		"add('" + strings.Repeat("0", 24) + "',1)":     "there is no cohort",
		"add('nothing',1)":                             "is not the id of a cohort",
		"[...guesthand.cohortMembers('" + done + "')]": "only read the cohort that it closes or belongs to",
	} {
		s.Says(fmt.Sprintf("send q work --wait --payload %q", script), sitetest.ExitNotFine, want)
	}
	if all, err := s.Client().Cohorts(t.Context()); len(all) != 3 {
		t.Errorf("Cohorts() = %+v, %v; want the three of the commands", all, err)
	}
}

// A token that only sends learns that the closing message has died.
func TestClosingMessageOfSend(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	const token = "0123456789abcdef0123456789abcdef"
	s := cohortSite{sitetest.New(t, fmt.Sprintf(cohortConfig, inMemory, address)+"[admin.tokens.shop]\ntoken = 'file:token'\nroles = ['send']\n")}
	s.Write("token", token)
	hosttest.Install(t, s.Plugin(""), "work", guest.JavaScript("work.js", []byte(cohortScript)))
	hosttest.Install(t, s.Plugin(""), "report", guest.JavaScript("report.js",
		[]byte(`export default (m) => { throw guesthand.permanent("a report of priority " + m.header("Guesthand-Priority")); }`)))
	s.Start()
	s.AwaitLoaded("work")
	s.AwaitLoaded("report")
	out := s.Shell("guesthand send q work --payload 1 --then report --priority high --wait --host http://"+address+" 2>&1 || echo status $?",
		"GUESTHAND_TOKEN="+token)
	if !strings.Contains(out, "a report of priority high") || !strings.Contains(out, "status 1") {
		t.Errorf("send printed %q, want the error of a closing message with the priority high, and status 1", out)
	}
}

func TestClosingResultWithoutALedger(t *testing.T) {
	t.Parallel()
	s := newCohortSite(t, inMemory+"\n[ledger]\ndriver = 'none'", "none")
	s.Says("send q work --payload 7 --then work --wait", 0, "done(7)")
}

// Members keep their order over queues, and a closing message can be a member.
func TestNestedCohorts(t *testing.T) {
	t.Parallel()
	s := newCohortSite(t, inMemory, "none")
	id := s.SendAndWait("work", `"const c = open(); add(c, 1); add(null, 0); add(c, 2, 'other'); add(open(c), 3); open(c); add(c, 4); c"`)
	s.Says("cohorts --wait "+id, 0, "done(1,2,done(3),done(),4)")
}

// A crash can send a member twice. If it has ended, its copy neither runs nor counts, and leaves no second dead letter.
func TestCohortWithCopies(t *testing.T) {
	t.Parallel()
	url := redistest.Start(t).URL
	s := newCohortSite(t, fmt.Sprintf("[brokers.b]\ndriver = 'redis'\nurl = %q", url), "none")
	s.Write("rows", "-1\n-2\n")
	id := s.run("send q work --lines rows --hold")
	s.hasLetters(2)
	var copies []drivers.Message
	for _, l := range s.Dead("q") {
		copies = append(copies, drivers.Message{ID: l.ID, Job: l.Job, Payload: l.Payload,
			Headers: drivers.Header{abi.HeaderCohort: {id}, abi.HeaderCohortMember: l.Headers[abi.HeaderCohortMember]}})
	}
	s.run("dead replay q " + id + ".0")
	s.reaches(id, "sealed {2 0 1 1 0}")

	broker, err := redisdriver.Open(t.Context(), redisdriver.Options{URL: url})
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close(t.Context())
	q, err := broker.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", SendOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := drivers.FirstError(q.Send(t.Context(), copies)); err != nil {
		t.Fatal(err)
	}
	s.Idle()
	s.hasLetters(1)
	s.reaches(id, "sealed {2 0 1 1 0}")
}

// How far is the import, which members failed, and replay them.
func TestCohortOnThePage(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := newCohortSite(t, inMemory, address)
	s.SendTo("q", "work", "-9") // not a member
	s.Write("rows", "1\n-2\n3\n-4\n")
	id := s.run("cohorts open q --then work --hold --name import")
	s.run("send q work --lines rows --cohort " + id)
	s.run("send q work --payload 5 --delay 1h --cohort " + id)
	s.run("cohorts seal " + id)
	s.hasLetters(3)

	b := sitetest.Browse(t, "http://"+address)
	b.Follow("Cohorts")
	b.Sees("import", "4 of 5 ended")
	b.Follow("2 dead")
	b.Sees("no customer 2", "no customer 4")
	s.run("promote q " + id + ".4")
	b.Sees("5 of 5 ended", "sealed waits for its dead letters")
	b.Click("Replay 2 dead")
	b.Press("#confirm-yes")
	b.Sees("done", "5 succeeded", "0 dead")
	s.hasLetters(1)
	b.Inspect("#/cohorts", "#/cohorts/"+id)
	b.Click("Delete")
	b.Press("#confirm-yes")
	b.Sees("A cohort counts messages that belong together")
}
