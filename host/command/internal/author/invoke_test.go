package author

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// `guesthand test` runs all samples in one module. Like a host, it leaves the default mode to the engine.
func TestLocalRunsHaveTheModeOfAHost(t *testing.T) {
	for text, want := range map[string]engine.Instances{
		``:                         "",
		`instances = "fresh"`:      engine.Fresh,
		`instances = "reuse"`:      engine.Reuse,
		`durable = true`:           engine.Fresh,
		`record = { share = 1.0 }`: engine.Fresh,
	} {
		g := &cli.Globals{Config: configWithHandler(t, text)}
		_, h, err := loadHandler(g, invokeFlags{job: "job"}, filepath.Join(t.TempDir(), "job.wasm"))
		if got := plugindir.EngineConfig(h).Instances; err != nil || got != want {
			t.Errorf("with %q, the instances are %q (error %v), want %q", text, got, err, want)
		}
	}
}

// configWithHandler writes a configuration with these keys in [handlers.job], and returns its path.
func configWithHandler(t *testing.T, keys string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.toml")
	text := "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[handlers.job]\n" + keys
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
