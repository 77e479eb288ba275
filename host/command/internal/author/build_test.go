package author

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

func TestStoppedBuildWritesNothing(t *testing.T) {
	out := filepath.Join(t.TempDir(), "h.wasm")
	ctx, stop := context.WithCancel(t.Context())
	stop()
	c := NewBuild(configured(t, ""))
	c.SilenceErrors, c.SilenceUsage = true, true
	c.SetArgs([]string{"testdata/platform/handler.mjs", "--no-start", "-o", out})
	err := c.ExecuteContext(ctx)
	if _, missing := os.Stat(out); missing == nil || !strings.Contains(fmt.Sprint(err), "stopped") {
		t.Errorf("build = %v, and Stat(module) = %v; want a stopped build and no module", err, missing)
	}
}

// A configuration in the working folder may be part of the upload, and any other has secrets for the job of the upload's name.
func TestRootReadsNoConfiguration(t *testing.T) {
	t.Chdir(buildtest.Plant(t, buildtest.Secrets, buildtest.Tree{
		"up/job.js": `if (process.env.KEY) throw new Error(process.env.KEY); export default () => 1;`,
		"up/config.toml": "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n" +
			"[handlers.job]\nsecrets = { KEY = 'file:../.env' }\nsecrets_at_start = true\n",
	}) + "/up")
	run := func(args ...string) error {
		c := NewBuild(&cli.Globals{})
		c.SetArgs(args)
		c.SetOut(new(bytes.Buffer))
		c.SetErr(new(bytes.Buffer))
		return c.ExecuteContext(t.Context())
	}
	if err := run("job.js"); err == nil {
		t.Fatal("without --root, the script has started without its secret")
	}
	if err := run("--root", ".", "job.js"); err != nil {
		t.Errorf("build --root = %v, want a start without the secret", err)
	}
}

// buildJSON runs build --json in the current folder, for a handler h with these settings. It returns the output and the error.
func buildJSON(t *testing.T, settings string, args ...string) (b built, failure error) {
	t.Helper()
	g := configured(t, "[handlers.h]\n"+settings)
	g.JSON = true
	var out bytes.Buffer
	c := NewBuild(g)
	c.SilenceErrors = true
	c.SilenceUsage = true
	c.SetOut(&out)
	c.SetArgs(append(args, "-o", "h.wasm"))
	failure = c.ExecuteContext(t.Context())
	b.Report = &report.Report{}
	if err := json.Unmarshal(out.Bytes(), &b); err != nil && out.Len() > 0 {
		t.Fatalf("build ends with %v and prints %q, want JSON", failure, &out)
	}
	return b, failure
}

func TestOutputAndStatusOfBuild(t *testing.T) {
	t.Chdir(buildtest.Plant(t, buildtest.Tree{"fine.js": "export default () => 1", "broken.js": "import './gone'", "h.rb": ""}))
	b, err := buildJSON(t, "", "fine.js")
	wasm, readErr := os.ReadFile("h.wasm")
	if want := fmt.Sprintf("%x", sha256.Sum256(wasm)); err != nil || b.Module != "h.wasm" || b.Size != len(wasm) || b.Digest != want {
		t.Errorf("build prints %+v (errors %v, %v), want h.wasm with %d bytes and the digest %s", b, err, readErr, len(wasm), want)
	}
	b, err = buildJSON(t, "", "broken.js")
	if status, _ := cli.Classify(err); status != cli.ExitNotFine || !strings.Contains(b.Error, `"./gone"`) {
		t.Errorf("the build of a broken script ends with %d and prints the error %q, want 1 and the missing import", status, b.Error)
	}
	_, err = buildJSON(t, "", "h.rb")
	if status, hint := cli.Classify(err); status != cli.ExitUsage || !strings.Contains(hint, "docs/languages/others.md") {
		t.Errorf("the build of Ruby ends with %d and the hint %q, want 2 and the page on languages", status, hint)
	}
}

func TestConfigurationFromDjangoSettings(t *testing.T) {
	libraries := os.Getenv("GUESTHAND_TEST_MOVING")
	if libraries == "" {
		t.Skip("it needs Django, which make test-all installs if it finds Python with pip")
	}
	t.Setenv("VIRTUAL_ENV", libraries)
	t.Chdir(buildtest.Plant(t, map[string]string{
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
	b, err := buildJSON(t, "", "tasks.py")
	text := b.Text("h") + b.Config
	for _, want := range []string{"HOST db.example", "on the disk, in /srv/media", `sql = "main"`, `driver = "rabbitmq"`,
		`allow = ["cache.example:6379", "mail.example:25"]`, `http = { allow = ["*"] }`, "[queues.shop-mail]", `queue = "shop.mail"`} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %s:\n%s%v", want, text, err)
		}
	}
	if err := os.WriteFile("config.toml", []byte(b.Config), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (&cli.Globals{Config: "config.toml"}).Load(); err != nil {
		t.Errorf("the suggested configuration does not load: %v\n%s", err, b.Config)
	}
}
