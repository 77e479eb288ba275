package sending_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest/go/client"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const backendConfig = sitetest.Embedded + `
[store]
handlers = true
key = "env:STORE_KEY"
[queues.q]
broker = "b"
[plans.basic]
kv = {}
retry = { max_attempts = 1 }
send = ["q"]
http = { allow = ["shop.invalid"] }
[plans.free]
timeout = "10s"
max_handlers = 1
kv = {}
customer = { schedules = 1 }
[admin]
listen = %q
tokens.product = { token = "env:PRODUCT", roles = ["send", "operate", "deploy"], plans = ["basic", "free"], customer = "*" }
`

// The three clients take a customer from its first draft to its erasure. The scripts use the copies of `guesthand sdk`.
func TestClientsOfABackend(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(backendConfig, address))
	s.ExpectError("plugin refused")
	s.Write(".env", "PRODUCT=product\nSTORE_KEY="+strings.Repeat("k", 32))
	s.Write("backend.js", string(sitetest.Testdata(t, "sending/backend.js")))
	s.Must("build", "backend.js")
	s.Start()
	module, err := os.ReadFile(filepath.Join(s.Dir, "backend.wasm"))
	check(t, err)
	for program, script := range map[string][2]string{
		"python3": {"test_backend.py", "guesthand sdk --lang python && guesthand sdk --lang python && python3 -m unittest test_backend"},
		"npm": {"backend.test.mjs", `echo {} > package.json && guesthand sdk --lang typescript && guesthand sdk --lang typescript
			npm install --offline --no-audit --no-fund --no-update-notifier --cache .npm ./guesthand && node backend.test.mjs`},
	} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(program); err != nil {
				t.Skip("no " + program + " here")
			}
			app := sitetest.New(t, sitetest.PlainConfig)
			app.Write("backend.wasm", string(module))
			app.Write(script[0], string(sitetest.Testdata(t, "sending/"+script[0])))
			app.Shell(script[1], "GUESTHAND_URL=http://"+address, "GUESTHAND_TOKEN=product")
			app.Says("sdk --lang go", sitetest.ExitUsage, "not in a Go module")
		})
	}
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		testGoBackend(connect(t, client.Options{URLs: []string{"http://127.0.0.1:" + sitetest.VacantPort(t), "http://" + address}, Token: "product"}), module)
	})
	t.Run("go, runs to plans", func(t *testing.T) {
		t.Parallel()
		testGoRunsToPlans(connect(t, client.Options{URLs: []string{"http://" + address}, Token: "product"}), module)
	})
}

func got[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return value
	}
}

// comparer returns a function that ends the test if two values print differently.
func comparer(t *testing.T) func(have, want any) {
	return func(have, want any) {
		t.Helper()
		if checktest.Prints(t, "the answer", have, want); t.Failed() {
			t.FailNow()
		}
	}
}

func testGoBackend(a application, module []byte) {
	t, ctx, job := a.t, a.ctx, "go-job"
	same := comparer(t)
	first := client.Upload{Module: module, Plan: "basic", Customer: "go", Secrets: map[string]string{"KEY": "one"},
		Sidecar: []byte("config = { region = 'eu' }\nhttp = { allow = ['shop.invalid'] }")}
	trial := got(a.Try(ctx, job, client.Draft{Upload: first, Payload: "ask", Answers: []client.Answer{{URL: "/orders", Body: map[string]int{"id": 7}}}}))(t)
	same([]any{trial.Result, trial.Log[0].Text, trial.Requests[0].Status, trial.Sends[0].Payload}, `[{"id":7} run 1 200 later]`)
	same(errors.Is(errorOf(a.Deploy(ctx, job, client.Upload{Module: module, Plan: "basic", Sidecar: []byte("timeout = '1h'")})), client.ErrRefused), true)

	same(got(a.Deploy(ctx, job, first))(t).Number, 1)
	got(a.SetSecrets(ctx, job, map[string]string{"KEY": "two"}))(t)
	same(got(a.SetSidecar(ctx, job, strings.Replace(got(a.Sidecar(ctx, job))(t), "eu", "us", 1)))(t).Number, 2)
	same(got(a.Secrets(ctx, job))(t), "[KEY]")
	same(string(got(a.Wait(ctx, a.send("q", client.Message{Job: job}), nil))(t)), "1 two us")
	same(got(a.Try(ctx, job, client.Draft{Upload: client.Upload{Module: module}}))(t).Result, "2 two us")

	made := got(a.SetSchedule(ctx, "go", client.ScheduleOptions{Queue: "q", Job: job, Cron: "0 6 1 1 *", Timezone: "Asia/Tokyo"}))(t)
	same(made.Upcoming[2].Format("01-02 15:04 -07"), "01-01 06:00 +09")
	same(errors.Is(errorOf(a.SetSchedule(ctx, "go", client.ScheduleOptions{Queue: "q", Job: job, Every: 5 * time.Second})), client.ErrRefused), true)
	same(got(a.PauseSchedule(ctx, "go"))(t).Paused.IsZero(), false)
	same(got(a.ResumeSchedule(ctx, "go"))(t).Paused.IsZero(), true)
	start := time.Date(2100, 1, 1, 7, 0, 0, 0, time.UTC)
	bounded := client.ScheduleOptions{Queue: "q", Job: job, Every: time.Hour, Start: start, End: start.Add(time.Hour)}
	same(got(a.SetSchedule(ctx, "go-2", bounded))(t).Upcoming, []time.Time{bounded.Start, bounded.End})
	same(len(got(a.Schedules(ctx, "go"))(t)), 2)
	same([]bool{got(a.RemoveSchedule(ctx, "go-2"))(t), got(a.RemoveSchedule(ctx, "go-2"))(t)}, "[true false]")

	lines := got(a.Logs(ctx, client.LogFilter{Job: job, Since: time.Now().Add(-time.Hour)}))(t).Items
	same(fmt.Sprint(len(lines), lines[0].Text), "1run 1")
	same(got(a.Usage(ctx, client.UsageFilter{Customer: "go"}))(t).Total.Runs, 1)
	check(t, a.PauseCustomer(ctx, "go"))
	paused := false
	for _, c := range got(a.Customers(ctx))(t).Items {
		paused = paused || c.Customer == "go" && !c.Paused.IsZero()
	}
	same(paused, true)
	same(errors.Is(errorOf(a.Try(ctx, job, client.Draft{Upload: first})), client.ErrConflict), true)
	check(t, a.ResumeCustomer(ctx, "go"))
	got(a.Deploy(ctx, "go-other", first))(t)
	check(t, a.RemoveHandler(ctx, "go-other"))
	same(got(a.EraseCustomer(ctx, "go"))(t).Handlers, "[go-job]")
	same(errors.Is(errorOf(a.Schedule(ctx, "go")), client.ErrNotFound), true)
	same(errors.Is(errorOf(client.NewFake().Customers(ctx)), client.ErrUnsupported), true)
}

func testGoRunsToPlans(a application, module []byte) {
	t, ctx, customer, job := a.t, a.ctx, "go_B", "go-b"
	same := comparer(t)
	upload := client.Upload{Module: module, Plan: "basic", Customer: customer}
	for _, region := range []string{"eu", "us"} {
		upload.Sidecar = fmt.Appendf(nil, "timeout = '20s'\nconfig = { region = %q }", region)
		got(a.Deploy(ctx, job, upload))(t)
	}
	same(got(a.Rollback(ctx, job, 0))(t).Number, 1)
	same(got(a.Rollback(ctx, job, 2))(t).Number, 2)

	got(a.Wait(ctx, a.send("q", client.Message{Job: job, Payload: "fill"}), nil))(t)
	same(len(got(a.ValueKeys(ctx, job, "a b&"))(t)), 1001)
	same(got(a.ValueKeys(ctx, job, "\xff"))(t), "[\xff\x01]")
	same(got(a.Value(ctx, job, "\xff\x01"))(t), []byte{0xfe, 2})
	check(t, a.DeleteValue(ctx, job, "\xff\x01"))
	same(errors.Is(errorOf(a.Value(ctx, job, "\xff\x01")), client.ErrNotFound), true)

	dead := func(count, replays int) (letters []client.DeadLetter) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, fmt.Sprintf("%d dead letters after %d replays", count, replays), func() bool {
			letters = got(a.DeadLetters(ctx, "q", client.DeadFilter{Customer: customer}))(t)
			return len(letters) == count && letters[0].Replays == replays
		})
		return letters
	}
	failing, earlier := a.send("q", client.Message{Job: job, Payload: "fail"}), time.Now().Add(-time.Hour)
	same(errors.Is(errorOf(a.Wait(ctx, failing, nil)), client.ErrFailed), true)
	runs := got(a.Runs(ctx, client.RunFilter{Customer: customer, Since: earlier, Limit: 1}))(t).Items
	same([]any{len(runs), runs[0].ID, strings.Contains(runs[0].Error, "out of tea")}, []any{1, failing.ID, true})
	same(len(got(a.Runs(ctx, client.RunFilter{Customer: customer, Before: earlier}))(t).Items), 0)
	a.send("q", client.Message{Job: job, Payload: "fail"})
	letters := dead(2, 0)
	same([]string{letters[0].ID, letters[0].Payload}, []string{failing.ID, "fail"})
	same(got(a.DeadLetters(ctx, "q", client.DeadFilter{Job: job, After: letters[0].Entry}))(t), letters[1:])
	check(t, a.DropDead(ctx, "q", letters[1].Entry))
	check(t, a.ReplayDead(ctx, "q", letters[0].Entry))
	dead(1, 1)
	same(got(a.ReplayCustomer(ctx, customer))(t), 1)
	dead(1, 2)

	got(a.Deploy(ctx, "go-c", upload))(t)
	same(errors.Is(errorOf(a.ChangePlan(ctx, customer, "free")), client.ErrRefused), true)
	check(t, a.RemoveHandler(ctx, "go-c"))
	for _, name := range []string{"go-b1", "go-b2"} {
		got(a.SetSchedule(ctx, name, client.ScheduleOptions{Queue: "q", Job: job, Cron: "0 6 1 1 *"}))(t)
	}
	change := got(a.PreviewPlan(ctx, customer, "free"))(t)
	moved := change.Handlers[0]
	same([]any{moved.Job, moved.From, strings.Contains(moved.Lowered[0], "timeout"), len(change.HeldSchedules)}, "[go-b basic true 1]")
	same(got(a.Customers(ctx))(t).Details[customer].Plans, "[basic]")
	same(got(a.ChangePlan(ctx, customer, "free"))(t).Plan, "free")
	a.send("q", client.Message{Job: job, Delay: time.Hour})
	same(got(a.Customers(ctx))(t).Details[customer], client.CustomerDetails{Plans: []string{"free"}, Waiting: 1})
	same(got(a.Usage(ctx, client.UsageFilter{Customer: customer, By: "plan"}))(t).Items[0].Plan != "", true)

	held := got(a.PreviewErasure(ctx, customer))(t)
	same([]any{held.Handlers, held.Values, held.Schedules, held.Dead}, "[[go-b] 1001 2 1]")
	same(got(a.EraseCustomer(ctx, customer))(t).Handlers, "[go-b]")
}
