package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/config"
)

func loadOffline(t *testing.T, tables string) (*config.Config, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.toml")
	text := "[brokers.b]\ndriver = \"pigeon\"\nurl = \"pigeon://127.0.0.1\"\nuser = \"u\"\npassword = \"env:UNSET_PASSWORD\"\n" +
		"[queues.q]\nbroker = \"b\"\nretry = {}\n" + tables
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return config.LoadOffline(file, kinds)
}

// What another machine has is not a mistake, and leads to none. The handler that needs it cannot run, but others can.
func TestOfflineLacks(t *testing.T) {
	for setting, unchecked := range map[string]string{
		`secrets = { A = "env:UNSET", B = "file:missing" }`:                                                        "",
		`config = { A = "${UNSET}" }`:                                                                              "config.A",
		`folders = { write = ["missing"] }`:                                                                        "folders",
		`tcp = { allow = ["a.example:1"], roots = "missing.pem" }`:                                                 "tcp.roots",
		`http = { allow = ["a.example"], roots = "missing.pem" }`:                                                  "http.roots",
		`http = { allow = ["http://10.0.0.1"], allow_private = ["${UNSET}"] }`:                                     "http.allow_private",
		`http = { allow = ["${UNSET}", "b.example"], inject."a.example".X = "env:UNSET" }`:                         "http.allow",
		`http = { allow = ["a.example"], certificates."a.example" = { cert = "missing.pem", key = "env:UNSET" } }`: `http.certificates."a.example".cert`,
	} {
		c, err := loadOffline(t, "[handlers.needy]\n"+setting)
		if err != nil {
			t.Errorf("%s: %v", setting, err)
			continue
		}
		named := slices.ContainsFunc(c.Unchecked, func(i config.Issue) bool { return i.Key == "handlers.needy."+unchecked })
		if named != (unchecked != "") {
			t.Errorf("%s: unchecked are %v, want %q", setting, c.Unchecked, unchecked)
		}
		if _, err := c.ForHandler("other", nil); err != nil {
			t.Errorf("%s: another handler: %v", setting, err)
		}
		if _, err := c.ForHandler("needy", nil); err == nil || strings.Contains(err.Error(), "UNSET_PASSWORD") {
			t.Errorf("%s: its own handler: %v, want an error about that handler alone", setting, err)
		}
	}
}

// A handler gets its real secrets, and those of the database that its trusted sidecar names. Other secrets stay unread.
func TestForHandler(t *testing.T) {
	t.Setenv("OWN", "own value")
	t.Setenv("FOREIGN", "foreign value")
	c, err := loadOffline(t, `
[databases.own]
url = "postgresql://db.example/own"
password = "env:OWN"
[databases.foreign]
url = "postgresql://db.example/foreign"
password = "env:FOREIGN"
[handlers.a]
secrets = { S = "env:OWN" }
[handlers.ab]
secrets = { S = "env:FOREIGN" }`)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.ParseSidecar("a.toml", []byte(`secrets = { S = "env:UNSET" }`), true); err != nil {
		t.Errorf("a sidecar with a secret, offline: %v", err)
	}
	c.TrustSidecars = true
	sidecar, err := config.ParseSidecar("a.toml", []byte(`sql = "own"`), true)
	if err == nil {
		c, err = c.ForHandler("a", sidecar)
	}
	if err != nil {
		t.Fatal(err)
	}
	if own, foreign := c.Handlers["a"].Secrets["S"], c.Handlers["ab"].Secrets["S"]; own != "own value" || foreign == "foreign value" {
		t.Errorf("the secrets are %q and %q, want only the first one read", own, foreign)
	}
	if len(c.Resources) != 1 || c.Resources[0].Settings.Text("password") != "own value" {
		t.Errorf("the databases are %v, want own with its password", c.Resources)
	}
}

// The checks across tables cope with a queue whose broker is misspelt, or is named by a variable that is not set.
func TestQueueWithoutBroker(t *testing.T) {
	const tables = `
[handlers.h]
durable = true
unique = true
kv = {}
priority = "high"
limits = [{ running = 1 }]
[schedules.s]
every = "1h"
queue = "other"
job = "h"
[queues.other]
fair = "header:Tenant"
format = "celery"
`
	for broker, want := range map[string]bool{`broker = "c"`: true, `broker = "${UNSET}"`: false} {
		if _, err := loadOffline(t, tables+broker); strings.Contains(fmt.Sprint(err), "queues.other.broker") != want {
			t.Errorf("%s: %v; want a mistake in the broker's name: %t", broker, err, want)
		}
	}
}

// A folder with another handler's secret is refused, although that secret is not read.
func TestOfflineFolderWithSecret(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SECRETS", dir)
	for _, ref := range []string{"file:" + filepath.Join(dir, "key"), "file:${SECRETS}/key"} {
		tables := fmt.Sprintf("[handlers.a]\nfolders = { read = [%q] }\n[handlers.b]\nsecrets = { S = %q }", "/in="+dir, ref)
		_, err := loadOffline(t, tables)
		if !strings.Contains(fmt.Sprint(err), "the host's own files") {
			t.Errorf("with the secret %s: %v, want the folder refused", ref, err)
		}
	}
}

// A variable that is not set does not make the keys that depend on its value mistakes.
func TestOfflineFollowUps(t *testing.T) {
	const schedule = "[schedules.s]\nevery = '1h'\nqueue = 'q'\n"
	for _, tables := range []string{
		"serves = ['a', '${UNSET}']\n" + schedule + "job = 'b'",
		"serves = ['a']\n" + schedule + "job = '${UNSET}'",
		"[limits]\nmax_timeout = '${UNSET}'",
		"[brokers.c]\ndriver = '${UNSET}'\n[queues.r]\nbroker = 'c'\nretry = {}\nfair = 'header:Tenant'",
	} {
		c, err := loadOffline(t, tables)
		if err != nil {
			t.Errorf("%s: %v", tables, err)
		} else if !strings.Contains(fmt.Sprint(c.Warnings), "not known here") {
			t.Errorf("%s: the warnings are %v, want one about the unknown value", tables, c.Warnings)
		}
	}
}

// A check in CI must find a secret that was written into the file, although it reads no secret.
func TestOfflineRefusesSecretInFile(t *testing.T) {
	for _, value := range []string{"hunter2", "env:hunter 2", "file:"} {
		_, err := loadOffline(t, fmt.Sprintf("[handlers.a]\nsecrets = { S = %q }", value))
		if err == nil || !strings.Contains(err.Error(), "write env:NAME or file:PATH") || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%q: %v, want a refusal that does not show the secret", value, err)
		}
	}
}
