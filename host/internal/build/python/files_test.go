package python

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestProjectFiles(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	const secret = "hunter2-of-the-project"
	t.Chdir(buildtest.Plant(t, map[string]string{
		"src/h.py": `import importlib, shop
FILES = "VERSION", "../shared/rate", "data/a/b.csv", "templates/mail.txt", "shop/sign.key", "data/wanted.key"
UNREAD = "app.ini"
def handle(m): return "".join(open(f).read() for f in FILES) + importlib.import_module(m.text).NAME`,
		"src/VERSION": "1", "shared/rate": "2", "src/data/a/b.csv": "3", "src/templates/mail.txt": "4",
		"src/shop/sign.key": "5", "src/data/wanted.key": "6", "src/extras/late.py": "NAME = '7'",
		"src/shop/__init__.py": "", "src/app.ini": secret, "src/.env": secret, "src/shop/.env.local": secret,
		"src/data/.git/config": secret, "src/data/tls.pem": "-----BEGIN PRIVATE KEY-----" + secret,
	}))
	for link, target := range map[string]string{"src/data/settings": "../.env", "src/data/a/up": ".."} {
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
	}
	wasm, log := w.MustLink("src/h.py", "src/VERSION", "shared", "src/data", "src/data/wanted.key", "src/extras")
	w.Expect(w.MustLoad(wasm), message("extras.late"), "success 1234567")
	if bytes.Contains(wasm, []byte(secret)) {
		t.Error("the module has a secret")
	}
	for _, want := range []string{".env stays out", "shop/.env.local stays out", "data/tls.pem stays out",
		"shop/sign.key seems to hold secrets", "--include src/app.ini"} {
		if !strings.Contains(log, want) {
			t.Errorf("the warnings lack %q:\n%s", want, log)
		}
	}
	err := w.Link(build.Request{File: "src/h.py", Include: []string{"misspelt"}}).Err
	if err == nil || !strings.Contains(err.Error(), "--include misspelt") {
		t.Errorf("a build with a missing file: %v, want an error that names it", err)
	}
}

// catalogue returns a compiled translation of one text.
func catalogue(text, translation string) string {
	var head []byte
	n := uint32(len(text))
	for _, word := range []uint32{0x950412de, 0, 1, 28, 36, 0, 0, n, 44, uint32(len(translation)), 45 + n} {
		head = binary.LittleEndian.AppendUint32(head, word)
	}
	return string(head) + text + "\x00" + translation + "\x00"
}

func TestMovingDjangoProject(t *testing.T) {
	libraries := os.Getenv("GUESTHAND_TEST_MOVING")
	if libraries == "" {
		t.Skip("it needs Django, which make test-all installs if it finds Python with pip")
	}
	t.Setenv("VIRTUAL_ENV", libraries)
	w := newWorkshop(t)
	const receiver = "from shop.tasks import paid\npaid.connect(lambda **named: __name__, weak=False)\n"
	t.Chdir(buildtest.Plant(t, map[string]string{
		"proj/__init__.py": "",
		"proj/celery.py": `import celery, os
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "proj.settings")
app = celery.Celery()
app.config_from_object("django.conf:settings", namespace="CELERY")
app.autodiscover_tasks()`,
		"proj/settings.py": `import os, pathlib
BASE = pathlib.Path(__file__).parent.parent
REGION = os.environ["AWS_REGION"]
INSTALLED_APPS, ROOT_URLCONF, LANGUAGE_CODE = ["shop"], "proj.urls", "de"
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "DIRS": [BASE / "ui" / "mails"], "APP_DIRS": True}]
LOCALE_PATHS = [f"{BASE}/i{18}n"]`,
		"proj/urls.py": `import os, shop.views
LARGE = bytearray(int(os.getenv("MIB", 0)) << 20)
raise RuntimeError("only for the web")`,
		"packages/native.so": "", "packages/terminal.py": "import fcntl\ndef width(): return 80",
		"shop/views.py": "import terminal\nterminal.width()\nfrom native import clean\n" + receiver + `from celery import shared_task
@shared_task
def welcome(html=None): return clean(html) if html else "sent"
@shared_task(serializer="pickle")
def thumbnail(): pass`,
		"shop/tasks.py": `import celery, django.dispatch, django.template.loader as loader, django.utils.translation as words
paid = django.dispatch.Signal()
@celery.shared_task
def job(): return [name for _, name in paid.send(None)] + [loader.render_to_string("mail.txt"), words.gettext("Bill")]`,
		"shop/templatetags/__init__.py": "", "shop/templatetags/tags.py": receiver,
		"shop/templates/mail.txt": "default", "ui/mails/mail.txt": "ours",
		"i18n/de/LC_MESSAGES/django.mo": catalogue("Bill", "Rechnung"),
	}))
	wasm, _ := w.MustLink("proj/celery.py")
	m := w.MustLoad(wasm)
	w.Expect(m, message("", "task", "shop.tasks.job"), `success ["shop.views","shop.templatetags.tags","ours","Rechnung"]`)
	w.Expect(m, message("", "task", "shop.views.welcome"), "success sent")
	w.Expect(m, message(`{"html":"x"}`, "task", "shop.views.welcome"),
		"permanent shop.views.welcome: NotImplementedError: native.clean is not available...")
	w.Expect(m, message("", "task", "shop.views.thumbnail"), "permanent the serializer pickle is not supported...")

	// Views that are too large for the handler fail the build, because a module without them would lack their tasks.
	cfg := buildtest.Unconfigured()
	cfg.Values = map[string]string{"AWS_REGION": "eu", "MIB": "200"}
	built := w.Build(build.Request{File: "proj/celery.py", Config: cfg})
	if limits := built.Report.Config("job"); !build.AtLimit(built.Err) || !strings.Contains(limits, "memory = ") {
		t.Errorf("the build ends with %v and the settings %q, want a failure that names more memory", built.Err, limits)
	}
}

func TestLogFilesOfTheStart(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	t.Chdir(buildtest.Plant(t, map[string]string{"h.py": `import logging.handlers, os, pathlib
os.makedirs("/var/log/shop")
pathlib.Path("exports/daily").mkdir(parents=True, exist_ok=True)
assert os.path.isdir("exports/daily")
log = logging.getLogger("shop")
log.propagate = False
log.addHandler(logging.handlers.SysLogHandler("/dev/log"))
log.addHandler(logging.handlers.RotatingFileHandler("/var/log/shop/a.log", maxBytes=1, backupCount=1))
def handle(m): return str(eval(m.text))`}))
	wasm, _ := w.MustLink("h.py")
	m := w.MustLoad(wasm)
	for expression, want := range map[string]string{
		"open('exports/daily/a.csv', 'w')":           "retry OSError...",
		"logging.FileHandler('/var/log/shop/b.log')": "retry OSError...",
		"os.listdir('exports/daily')":                "retry FileNotFoundError...",
	} {
		w.Expect(m, message(expression), want)
	}
	var log strings.Builder
	in := message("log.error('out of tea')")
	in.Logger = slog.New(slog.NewTextHandler(&log, nil))
	w.Expect(m, in, "success None")
	if want := `level=ERROR msg="out of tea"`; strings.Count(log.String(), want) != 2 {
		t.Errorf("want %q from both handlers, got\n%s", want, &log)
	}
}
