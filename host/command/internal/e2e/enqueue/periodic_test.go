package enqueue_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

var firstTable = regexp.MustCompile(`(?m)^\[`)

// followCheck shows that a periodic job without a schedule is a problem, and that the lines which check prints make the job run.
// The site has the handler "app". job is the program's name of the periodic job, and parts are other texts that check must print.
func followCheck(t *testing.T, s *sitetest.Site, job string, parts ...string) {
	t.Helper()
	out, _, status := s.Do("check")
	for _, part := range append(parts, "has no schedule") {
		if status != 1 || !strings.Contains(out, part) {
			t.Fatalf("check exits with %d and prints\n%s\nwant 1 and %q", status, out, part)
		}
	}
	host := s.Start()
	s.Restless("the periodic jobs go on")
	s.AwaitLoaded("app")
	hosttest.Eventually(t, sitetest.Patience, "a problem in status", func() bool {
		out, _, status := s.Do("status")
		return status == 1 && strings.Contains(out, "has no schedule")
	})
	host.Stop()

	config, err := os.ReadFile(filepath.Join(s.Dir, "config.toml"))
	if err != nil {
		t.Fatal(err)
	}
	s.Write("config.toml", string(config)+"\n"+out[firstTable.FindStringIndex(out)[0]:])
	s.Start()
	s.AwaitLoaded("app")
	hosttest.Eventually(t, sitetest.Patience, "a success of "+job+" in runs", func() bool {
		return strings.Contains(s.Must("runs", "--outcome", "success"), " "+job+" ")
	})
	if out, _, _ := s.Do("status"); strings.Contains(out, "schedule") {
		t.Errorf("with the schedule, status prints\n%s\nwant no word of it", out)
	}
}

func checkPeriodic(t *testing.T, app application) {
	w := newWorld(t, app.library)
	w.settings = append(w.settings, "PERIODIC=1")
	job := map[string]string{"river": "unique", "asynq": "unique:tick"}[app.library]
	followCheck(t, w.site(app, `"main"`, "2m"), job, "the queues followups, rows", "the jobs follow, order, rows, unique")
}

const bareSite = "[admin]\nlisten = 'none'\n[brokers.b]\ndriver = 'embedded'\n[queues.other]\nbroker = 'b'\n[handlers.app]\nstart_timeout = '5m'\n"

func TestBullMQIsAskedForQueuesAndSchedulers(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, bareSite+"send = ['other']")
	s.Write("app.mjs", `import { Queue, Worker } from "bullmq";
const name = ["Daily", "Reports"].join(" ");
const queue = new Queue("other");
for (const { key } of await queue.getRepeatableJobs()) await queue.removeRepeatableByKey(key);
const worker = new Worker(name, async (job) => { if (job.data.to !== 'a "b"') throw new Error("no data"); });
await Reflect.construct(Queue, ["other"]).add("nightly", {}, { repeat: { pattern: "0 0 3 * * *", tz: "Europe/Paris" } });
await Object.assign(queue, { name: worker.name }).upsertJobScheduler("Report", { every: 1000 }, { name: "Send report", data: { to: 'a "b"' } });
`)
	s.Says("build app.mjs -o "+s.Plugin("app.wasm"), 0, "[queues.daily-reports]", "[schedules.report]", `cron = "0 3 * * *"`)
	followCheck(t, s, "Send report", "there is no [queues.daily-reports]", `timezone = "Europe/Paris"`)
}

func TestCeleryIsAskedForQueuesAndItsBeat(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, bareSite+"scheduled_elsewhere = ['by beat']")
	s.Write("tasks.py", `from celery import Celery
from celery.schedules import crontab
from kombu import Queue

app = Celery("shop")
app.conf.task_queues = [Queue("mails"), Queue("reports")]
app.conf.task_routes = {"shop.Report": {"queue": "reports"}}
app.conf.timezone = "Asia/Tokyo"
app.conf.beat_schedule = {
    "often": {"task": "shop.Report", "schedule": 1, "args": [7], "kwargs": {"kind": "sales"}},
    "weekly": {"task": "shop.Report", "schedule": crontab(minute="*/30", hour=6, day_of_week="mon"), "args": [7, "sales"]},
    "by beat": {"task": "shop.Report", "schedule": 5},
}

@app.task(name="shop.Report")
def report(days, kind):
    assert (days, kind) == (7, "sales")
`)
	c := s.Command("build", "tasks.py", "-o", s.Plugin("app.wasm"))
	c.Env = append(c.Env, "VIRTUAL_ENV="+sitetest.Provided(t, "GUESTHAND_TEST_CELERY"))
	out, err := c.CombinedOutput()
	if text := string(out); err != nil || !strings.Contains(text, "[queues.mails]") || strings.Contains(text, "[queues.celery]") {
		t.Fatalf("build: %v\n%s\nwant the queues of task_queues, and no others", err, out)
	}
	if out, _, _ := s.Do("check"); strings.Contains(out, "by beat") {
		t.Errorf("check prints\n%s\nwant nothing about the job in scheduled_elsewhere", out)
	}
	followCheck(t, s, "shop.Report", "[queues.mails]", `cron = "0,30 6 * * 1"`, `timezone = "Asia/Tokyo"`)
}
