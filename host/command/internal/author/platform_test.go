package author

import (
	"cmp"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func platformEngine(t *testing.T) *engine.Engine {
	data := t.TempDir()
	hosttest.ShareCache(t, data)
	e, err := engine.New(engine.Options{CacheDir: filepath.Join(data, "cache"), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close(t.Context()) })
	return e
}

func platformModule(t *testing.T, file string) []byte {
	var wasm []byte
	var err error
	if filepath.Ext(file) == ".go" {
		wasm, err = programtest.Guest(file, programtest.Library)
	} else {
		wasm, _ = buildtest.New(t, languages...).MustLink(file)
	}
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// configured returns the globals of a command whose configuration has the text. The file key has a secret.
func configured(t *testing.T, text string) *cli.Globals {
	dir := t.TempDir()
	g := &cli.Globals{Config: filepath.Join(dir, "config.toml")}
	text = "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n[limits]\ntimeout = '2m'\nstart_timeout = '5m'\n" + text
	err := cmp.Or(os.WriteFile(g.Config, []byte(text), 0o600), os.WriteFile(filepath.Join(dir, "key"), []byte("sesame"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

const withSettings = `[handlers.h]
config = { REGION = "eu=ü", EMPTY = "", "A=B" = "no variable" }
secrets = { KEY = "file:key", REGION = "file:key" }
`

func TestEnvironmentAndFiles(t *testing.T) {
	skipIfShort(t)
	e := platformEngine(t)
	for _, file := range []string{"main.go", "handler.mjs", "handler.py"} {
		t.Run(file, func(t *testing.T) {
			wasm := platformModule(t, "testdata/platform/"+file)
			for keys, top := range map[string]string{"secrets_at_start = true": "eu=ü sesame", "instances = 'reuse'": "eu=ü "} {
				cfg, hint := startConfig(configured(t, withSettings+keys), "h.wasm", slog.New(slog.DiscardHandler))
				m, err := e.Load(t.Context(), wasm, cfg)
				if err != nil || hint != "" {
					t.Fatalf("Load() = %v with the hint %q, want neither", err, hint)
				}
				defer m.Close()
				if err := m.Start(t.Context()); err != nil || runtime.GOOS == "linux" && m.Info().NoImage != "" {
					t.Fatalf("Start() = %v, without an image because %q; want an image", err, m.Info().NoImage)
				}
				for _, step := range []struct{ name, result, failure string }{
					{"top", top, ""},
					{"environment", "EMPTY= KEY=sesame REGION=eu=ü", ""},
					{"leave", "start message", ""},
					{"leave", "start message", ""},
					{"fill", "", "count against the handler's limit"},
					{"files", "false", ""},
					{"outside", "", "can write only in /tmp"},
				} {
					r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(step.name)}})
					full := r.Memory > 60<<20
					if string(r.Output) != step.result || !strings.Contains(r.End.Text, step.failure) || full && step.name != "fill" {
						t.Errorf("%s, %s: %q with %d bytes of memory: %s", keys, step.name, r.Output, r.Memory, r.End.Text)
					}
				}
			}
		})
	}
}

func TestNodeAgreesAboutFiles(t *testing.T) {
	if exec.CommandContext(t.Context(), "node", "-e", "process.exit(+(parseInt(process.versions.node) < 20))").Run() != nil {
		t.Skip("needs node, 20 or newer")
	}
	const script = `import("./testdata/platform/files.mjs").then((m) => m.files()).then(console.log)`
	if out, err := exec.CommandContext(t.Context(), "node", "--no-warnings", "-e", script).CombinedOutput(); string(out) != "false\n" {
		t.Errorf("node printed %q (error %v), want false", out, err)
	}
}

func TestBuildWarnsOfAnInvalidConfiguration(t *testing.T) {
	var log strings.Builder
	startConfig(configured(t, "[handlers.h]\nmemry = 1"), "h.wasm", slog.New(slog.NewTextHandler(&log, nil)))
	if !strings.Contains(log.String(), "memry") {
		t.Errorf("startConfig() with a misspelt key logged %q, want a warning that names the key", log.String())
	}
}
