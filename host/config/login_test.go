package config_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	internal "github.com/guesthand/guesthand/host/internal/config"
)

// courier follows its login, except for the key seal.
var courier = drivers.Kind{Name: "courier", Values: true, Settings: []drivers.Setting{
	{Name: "url", Form: drivers.URL, Login: true, Several: true, Schemes: []string{"c"}},
	{Name: "user", Login: true},
	{Name: "password", Form: drivers.Secret, Login: true},
	{Name: "seal", Form: drivers.Secret},
}}

const loginsConfig = `
[brokers.b]
driver = "courier"
url = "file:url"
user = "${COURIER_USER}"
password = "file:password"
seal = "file:seal"
[queues.q]
broker = "b"
[history]
url = "postgresql://history@db.example/app"
password = "file:history"
[databases.main]
url = "file:database"
[handlers.h]
secrets = { S = "file:secret" }
[admin]
token = "file:token"
`

// loginFiles is a directory with loginsConfig and its files.
type loginFiles struct {
	t   *testing.T
	dir string
}

func newLoginFiles(t *testing.T) loginFiles {
	f := loginFiles{t, t.TempDir()}
	f.write("config.toml", loginsConfig, "url", "c://u:one@a,c://u:one@b", ".env", "COURIER_USER=one", "password", "one", "seal", "one",
		"history", "one", "database", "postgresql://app:one@db.example/app", "secret", "one", "token", "one", "other", "two")
	return f
}

// write takes pairs of a name and a text.
func (f loginFiles) write(pairs ...string) {
	f.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if err := os.WriteFile(filepath.Join(f.dir, pairs[i]), []byte(pairs[i+1]), 0o600); err != nil {
			f.t.Fatal(err)
		}
	}
}

func (f loginFiles) load() *config.Config {
	f.t.Helper()
	c, err := config.Load(filepath.Join(f.dir, "config.toml"), []*drivers.Kind{&courier})
	if err != nil {
		f.t.Fatal(err)
	}
	return c
}

func TestWhatAChangeNeeds(t *testing.T) {
	edited := func(pairs ...string) []string {
		return []string{"config.toml", strings.NewReplacer(pairs...).Replace(loginsConfig)}
	}
	for name, tt := range map[string]struct {
		files                    []string
		reload, restart, applied string
		password                 string // of the broker after the reload, if it is a new one
	}{
		"nothing": {},
		"logins in files": {files: []string{"password", "two", "url", "c://v:two@a,c://v:two@b", ".env", "COURIER_USER=two", "history", "two",
			"database", "postgresql://app:two@db.example/app"}, password: "two",
			applied: "brokers.b.password brokers.b.url brokers.b.user databases.main history"},
		"secrets that are read once": {files: []string{"secret", "two", "token", "two"},
			reload: "admin.token handlers.h.secrets", applied: "admin.token handlers.h.secrets"},
		"other files": {files: edited("file:password", "file:other", "file:history", "file:other"), password: "two",
			reload: "brokers.b.password history", applied: "brokers.b.password history"},
		"a password beside a key that waits": {files: []string{"password", "two", "seal", "two"}, password: "two",
			restart: "brokers.b.seal", applied: "brokers.b.password"},
		"another server with its password": {files: append(edited("file:password", "file:other", "db.example", "new.example"), "url", "c://c"),
			restart: "brokers.b.password brokers.b.url history"},
		"a login for each server": {files: []string{"url", "c://u:two@a,c://u:one@b"}, restart: "brokers.b.url"},
		"the log's format":        {files: edited("[admin]", "[log]\nformat = 'json'\n[admin]"), restart: "log.format"},
	} {
		t.Run(name, func(t *testing.T) {
			same := func(what string, got []string, want string) {
				t.Helper()
				if strings.Join(got, " ") != want {
					t.Errorf("%s: %q, want %q", what, got, want)
				}
			}
			f := newLoginFiles(t)
			running := f.load()
			follower := internal.Follow(func() config.Resource { return internal.LoginOfBroker(running, "b") }, slog.New(slog.DiscardHandler))
			f.write(tt.files...)
			reload, restart := internal.Pending(running, f.load())
			same("waits for a reload", reload, tt.reload)
			same("waits for a restart", restart, tt.restart)
			running, applied, restart := internal.Reloaded(running, f.load())
			same("the reload has applied", applied, tt.applied)
			same("the reload has left", restart, tt.restart)
			reload, restart = internal.Pending(running, f.load())
			same("still waits for a reload", reload, "")
			same("still waits for a restart", restart, tt.restart)
			if got := follower.Current().Text("password"); (got == "two") != (tt.password == "two") {
				t.Errorf("the broker's password is %q", got)
			}
		})
	}
}

func TestFollowerKeepsTheLastLogin(t *testing.T) {
	f := newLoginFiles(t)
	c := f.load()
	var log bytes.Buffer
	follower := internal.Follow(func() config.Resource { return internal.LoginOfBroker(c, "b") }, slog.New(slog.NewTextHandler(&log, nil)))
	has := func(when, want string) {
		t.Helper()
		if got := follower.Current().Text("password"); got != want {
			t.Errorf("%s, the password is %q, want %q", when, got, want)
		}
	}
	f.write("password", "\ufeffsecond\r\n")
	has("saved on Windows", "second")
	f.write("password", "")
	has("with an empty file", "second")
	if err := os.Remove(filepath.Join(f.dir, "password")); err != nil {
		t.Fatal(err)
	}
	has("without the file", "second")
	f.write("password", "third", "url", "c://u:third@elsewhere")
	has("with another server", "second")
	f.write("url", "c://u:one@a,c://u:one@b")
	has("with the old server again", "third")
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "brokers.b.password: file:password is empty") {
		t.Errorf("the log has %q, want one line with the first cause", text)
	}
	f.write("password", "fourth")
	c = f.load()
	f.write("password", "")
	has("after a reload, with an empty file", "fourth")
}

func TestURLAsASecret(t *testing.T) {
	f := newLoginFiles(t)
	f.write("url", "hunter2")
	file, kinds := filepath.Join(f.dir, "config.toml"), []*drivers.Kind{&courier}
	if _, err := config.Load(file, kinds); !strings.Contains(fmt.Sprint(err), "is not a URL") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("Load() = %v, want a refusal without the file's text", err)
	}
	c, err := config.LoadOffline(file, kinds)
	if err != nil || len(c.Unchecked) != 2 {
		t.Errorf("LoadOffline() = %+v, %v, want the two URLs as unchecked", c, err)
	}
}

func TestSidecarSecretsChanged(t *testing.T) {
	f := newLoginFiles(t)
	f.write("config.toml", "trust_sidecars = true\n"+loginsConfig)
	s, err := config.ParseSidecar(filepath.Join(f.dir, "job.toml"), []byte(`secrets = { S = "file:other" }`), true)
	if err != nil {
		t.Fatal(err)
	}
	h := handler(t, f.load(), "job", s)
	for text, want := range map[string]bool{"two\n": false, "three": true, "": true} {
		f.write("other", text)
		if got := internal.SidecarSecretsChanged(&h); got != want {
			t.Errorf("with %q in the file, SidecarSecretsChanged() = %v, want %v", text, got, want)
		}
	}
}
