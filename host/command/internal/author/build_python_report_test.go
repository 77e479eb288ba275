package author

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// reportOf runs build --json in the current folder.
func reportOf(t *testing.T, file, settings string) built {
	t.Helper()
	g := configured(t, "[handlers.h]\n"+settings)
	g.JSON = true
	var out bytes.Buffer
	c := NewBuild(g)
	c.SilenceErrors, c.SilenceUsage = true, true
	c.SetOut(&out)
	c.SetArgs([]string{file, "-o", "h.wasm"})
	failure := c.ExecuteContext(t.Context())
	var b built
	if err := json.Unmarshal(out.Bytes(), &b); err != nil || b.Report == nil {
		t.Fatalf("build ends with %v and prints %q, want a report", failure, &out)
	}
	return b
}

// wantObstacles compares each obstacle with the parts that it must have.
func wantObstacles(t *testing.T, b built, want ...[]string) {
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
	skipIfShort(t)
	t.Chdir(newWorkshop(t).project(map[string]string{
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
	t.Setenv("SHOP_KEY", "hunter2")
	b := reportOf(t, "tasks.py", "secrets = { KEY = 'env:SHOP_KEY' }\nsecrets_at_start = true")
	if b.Error == "" || strings.Contains(b.Text("h")+b.Config, "hunter2") {
		t.Errorf("want a failure, and no secret, got %q and\n%s%s", b.Error, b.Text("h"), b.Config)
	}
	const jobs = "[{tasks.chart celery tasks.py:6} {tasks.fine mail tasks.py:4} {tasks.preview celery tasks.py:8}]"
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
		if !strings.Contains(b.Config, want) {
			t.Errorf("the configuration lacks %s:\n%s", want, b.Config)
		}
	}
}

func TestConfigurationFromDjangoSettings(t *testing.T) {
	libraries := os.Getenv("GUESTHAND_TEST_MOVING")
	if libraries == "" {
		t.Skip("it needs Django, which make test installs if it finds Python with pip")
	}
	t.Setenv("VIRTUAL_ENV", libraries)
	t.Chdir(newWorkshop(t).project(map[string]string{
		"settings.py": `DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "db.example"}}
FEEDS = {"urls": ["redis://:hunter2@cache.example/1"]}
EMAIL_HOST, MEDIA_ROOT = "mail.example", "/srv/media"`,
		"tasks.py": `import celery, os, urllib.request
os.environ.update(DJANGO_SETTINGS_MODULE="settings", CELERY_SKIP_CHECKS="1")
from django.core.mail import send_mail
app = celery.Celery()
@app.task(queue="shop.mail")
def notify(url): send_mail(urllib.request.urlopen(url))`,
	}))
	b := reportOf(t, "tasks.py", "")
	text := b.Text("h") + b.Config
	for _, want := range []string{"HOST db.example", "on the disk, in /srv/media", `sql = "main"`, `driver = "rabbitmq"`,
		`allow = ["cache.example:6379", "mail.example:25"]`, `http = { allow = ["*"] }`, "[queues.shop-mail]", `queue = "shop.mail"`} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %s:\n%s%s", want, text, b.Error)
		}
	}
	if err := os.WriteFile("config.toml", []byte(b.Config), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (&cli.Globals{Config: "config.toml"}).Load(); err != nil {
		t.Errorf("the suggested configuration does not load: %v\n%s", err, b.Config)
	}
}

// A task sends to the name that the suggested configuration gives its queue.
func TestQueueWithAnotherName(t *testing.T) {
	skipIfShort(t)
	w := newWorkshop(t)
	w.handler.Send = []string{"shop-mail"}
	m := w.start(w.write("tasks.py", "import celery\n@celery.Celery().task(queue='Shop.mail')\ndef again(): again.delay()"), "")
	w.expect(m, message(""), "success -> shop-mail/...")
}
