package python

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// wantObstacles compares each obstacle with the parts that it must have.
func wantObstacles(t *testing.T, b report.Report, want ...[]string) {
	t.Helper()
	if len(b.Obstacles) != len(want) {
		t.Fatalf("want %d obstacles, got\n%s", len(want), b.Text("h"))
	}
	for i, parts := range want {
		for _, part := range parts {
			if got := fmt.Sprint(b.Obstacles[i]); !strings.Contains(got, part) {
				t.Errorf("obstacle %d is %s, want %q in it", i+1, got, part)
			}
		}
	}
}

func TestOneBuildShowsAllObstacles(t *testing.T) {
	buildtest.SkipIfShort(t)
	t.Chdir(buildtest.Plant(t, map[string]string{
		"settings.py": `import os, uuid
import yaml, json
PORT = int(os.environ["SHOP_PORT"])
with open("VERSION") as f:
    VERSION = f.read()
AGENT = f"shop/{VERSION}"
CACHE = os.getenv("CACHE_URL").strip()
NODE = uuid.uuid4()
try:
    import local
except ImportError:
    QUEUE = json.loads('"mail"')
raise ValueError("bad key " + os.environ["KEY"])`,
		"local.py": "import toolbar", "VERSION": "1", "packages/numpy.so": "",
		"late.py": "from celery import shared_task\n@shared_task\ndef hidden(): pass",
		"tools.py": `import numpy, subprocess
def mean(): return numpy.mean([])
class Video:
    def make_preview(self): subprocess.run(["ffmpeg"])`,
		"tasks.py": `import celery, settings, tools
app = celery.Celery(broker="redis://:hunter2@cache/0", backend="redis://cache/1")
app.conf.task_ignore_result = True
@app.task(queue=settings.QUEUE)
def fine(): import late
@app.task
def chart(): tools.mean()
@app.task
def preview(video):
    import dateutil
    video.make_preview()
    lane = SLOW
    chart.apply_async(queue=lane)
SLOW = "slow"`,
	}))
	cfg := buildtest.Unconfigured()
	cfg.Secrets = map[string]string{"KEY": "hunter2"}
	cfg.SecretsAtStart = true
	built := newWorkshop(t).Build(build.Request{File: "tasks.py", Config: cfg})
	b := built.Report
	if built.Err == nil || strings.Contains(b.Text("h"), "hunter2") {
		t.Errorf("want a failure, and no secret, got %v and\n%s", built.Err, b.Text("h"))
	}
	const jobs = "[{tasks.chart celery tasks.py:6 false} {tasks.fine mail tasks.py:4 false} {tasks.preview celery tasks.py:8 false}]"
	if got := fmt.Sprint(b.Jobs); got != jobs {
		t.Errorf("the jobs are %s, want %s", got, jobs)
	}
	wantObstacles(t, b,
		[]string{"numpy (imported by tools.py"},
		[]string{"the code names VERSION"},
		[]string{"settings.py:2", "packages PyYAML"},
		[]string{"settings.py:3", "variable SHOP_PORT"},
		[]string{"settings.py:4", "--include "},
		[]string{"settings.py:7", "variable CACHE_URL"},
		[]string{"settings.py:13", "bad key [secret.KEY]"},
		[]string{"mean uses numpy", "use math", "[tasks.chart]"},
		[]string{"python-dateutil", "[tasks.preview]"},
		[]string{"subprocess.run", "[tasks.preview]"},
		[]string{"does not import late", "setting imports"},
		[]string{`add "settings.py:8" to random_at_start`})
	for _, want := range []string{`driver = "redis"`, "[brokers.results]", `results = "results"`, "[queues.mail]",
		`send = ["celery", "mail", "slow"]`, `CACHE_URL = "env:CACHE_URL"`} {
		if !strings.Contains(b.Config("h"), want) {
			t.Errorf("the configuration lacks %s:\n%s", want, b.Config("h"))
		}
	}
}

// A task sends to the name that the suggested configuration gives its queue.
func TestQueueWithAnotherName(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	w.Handler.Send = []string{"shop-mail"}
	m := w.Start(w.Write("tasks.py", "import celery\n@celery.Celery().task(queue='Shop.mail')\ndef again(): again.delay()"), "")
	w.Expect(m, message(""), "success -> shop-mail/...")
}
