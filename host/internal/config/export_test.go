package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func write(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "config.toml")
	checktest.OK(t, "writing "+file, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// Each text that must stay on the host has the word "hidden".
const onTheHost = `
[limits]
memory = "128MiB"
[databases.main]
url = "env:hidden"
[handlers.another]
config = { A = "hidden" }
[handlers.job]
timeout = "5s"
sha256 = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
config = { REGION = "${REGION}", PRICE = "5$$" }
secrets = { API_KEY = "env:hidden", "signing.key" = "file:/run/hidden" }
send = ["q/next"]
sql = "main"
folders = { read = ["/tables=/srv/hidden"] }
tcp = { allow = ["cache.example.com:6379"], roots = "/etc/hidden.pem" }
[handlers.job.http]
allow = ["api.example.com"]
inject = { "api.example.com" = { Authorization = "env:hidden" } }
certificates = { "api.example.com" = { cert = "/etc/hidden.pem", key = "file:/etc/hidden.key" } }
proxy = { url = "http://proxy.internal:3128", user = "hidden", password = "env:hidden" }
roots = "/etc/hidden.pem"
aws = { services = ["s3"], regions = ["eu-central-1"], profile = "hidden" }
`

func TestExportHasNoSecret(t *testing.T) {
	t.Setenv("REGION", "hidden")
	c := checktest.Must(config.LoadForAuthor(write(t, onTheHost), nil, nil))(t)
	const trusted = "memory = '32MiB'\ntimeout = '1s'\nsecrets = { OWN = 'file:hidden' }"
	e := checktest.Must(config.Export(c, "job", []byte(trusted)))(t)
	checktest.Equal(t, "a second export", checktest.Must(config.Export(c, "job", []byte(trusted)))(t), e)
	if all := fmt.Sprint(e); strings.Contains(all, "hidden") {
		t.Errorf("the export has too much:\n%s", all)
	}
	for _, want := range []string{`REGION = "${REGION}"`, `"signing.key" = "env:SIGNING_KEY"`, `OWN = "env:OWN"`, `url = "env:DATABASE_MAIN_URL"`,
		`Authorization = "env:API_EXAMPLE_COM_AUTHORIZATION"`, `read = ["/tables=folders/tables"]`, `memory = "128MiB"`} {
		if !strings.Contains(e.Settings, want) {
			t.Errorf("the export lacks %s:\n%s", want, e.Settings)
		}
	}
	checktest.Equal(t, "withheld", e.Withheld, []string{"job: requests go through the proxy http://proxy.internal:3128",
		"job: the host accepts only one module", "job: the host has a client certificate for api.example.com", "job: the host has tcp.roots",
		"job: the host signs for AWS with a profile or a role of its own", "job: the host trusts further certificates for http"})
	checktest.Equal(t, "its purpose", config.PurposeOf(write(t, e.Settings)), config.OfProject)

	checktest.OK(t, "unsetting REGION", os.Unsetenv("REGION"))
	r, unknown, err := config.HandlerOf(e, "job", nil)
	checktest.OK(t, "reading the export", err)
	h := r.Handler
	checktest.Equal(t, "the handler", []any{h.Timeout, h.Memory, h.Config["PRICE"], h.Send}, []any{5 * time.Second, uint64(32 << 20), "5$", []string{"q/next"}})
	if len(unknown) != 1 || unknown[0].Key != "handlers.job.config.REGION" {
		t.Errorf("unknown: %v", unknown)
	}
}

func TestPurposes(t *testing.T) {
	for text, want := range map[string]config.Purpose{
		"[brokers.b]":                       config.OfHost,
		"[brokers.b":                        config.OfHost,
		"\ufeff[handlers.a]\r\n# brokers":   config.OfProject,
		"[handlers.a]\n[queues.q]":          config.OfOthers,
		"data = 'x'\n[handlers.a]":          config.OfOthers,
		"version = 1\n[handlers.console]\n": config.OfOthers,
		"[limits]\nmax_upload = 5":          config.OfOthers,
		"[handlers.console]\nclass = 'x'":   config.OfOthers,
		"[plans.gold]":                      config.OfOthers,
	} {
		checktest.Equal(t, text, config.PurposeOf(write(t, text)), want)
	}
}

func TestAProjectIsStillChecked(t *testing.T) {
	for text, want := range map[string]string{
		"[handlers.a]\ntimout = '1s'":                                     "did you mean timeout",
		"[handlers.a]\nsql = 'main'":                                      "there is no [databases.main]",
		"[handlers.a]\ndurable = true\ntcp = { allow = ['a.example:1'] }": "does not work with durable",
		"[plans.a]\n[plans.b]":                                            "share one",
	} {
		if _, err := config.LoadForAuthor(write(t, text), nil, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
