package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/config"
)

func TestDotEnv(t *testing.T) {
	dir, project := t.TempDir(), t.TempDir()
	write := func(dir, name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(dir, "config.toml", "data = '${DOT_A}'\n[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n")
	check := func(text, want string) {
		t.Helper()
		write(dir, config.DotEnv, text)
		c, err := config.Load(filepath.Join(dir, "config.toml"), kinds, project)
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && filepath.Base(c.Data) != want {
			t.Errorf("%q: %+v, %v; want %s", text, c, err, want)
		}
	}
	check("", "DOT_A is not set")
	check("\ufeff# a comment\r\nexport DOT_A = b#c # d\r\n", "b#c")
	check(`DOT_A="b # c" # d`, "b # c")
	check("B=1\nDOT_A", ".env:2: write NAME=VALUE")
	check("DOT_A='open", ".env:1: write NAME=VALUE")
	write(project, config.DotEnv, "DOT_A=from-project")
	check("DOT_A=b", "from-project")
	t.Setenv("DOT_A", "from-process")
	check("not for guesthand", "from-process")
}
