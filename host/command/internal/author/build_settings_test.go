package author

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	script "github.com/guesthand/guesthand/host/internal/build"
)

func TestStartWithoutSettings(t *testing.T) {
	e := platformEngine(t)
	const handler = "\nexport default () => {}"
	const needsKey = `if (!process.env.KEY) throw new Error("no credentials");` + handler
	for _, tt := range []struct{ file, script, config, warning, failure string }{
		{"h.py", "import os\nos.environ['BUCKET']", "", "BUCKET is in neither config nor secrets", ""},
		{"h.py", "import os\nint(os.getenv('DEBUG', 0))\nopen('VERSION')", "", "", "FileNotFoundError"},
		{"h.py", "import os\nint(os.getenv('DEBUG', 0))\n1 / 0", "", "", "ZeroDivisionError"},
		{"h.py", "import os\nint(os.getenv('PORT'))", "", "without its environment", ""},
		{"h.js", needsKey, "", "no credentials", ""},
		{"h.js", needsKey, withSettings, "", "set secrets_at_start = true"},
		{"h.js", `process.env.DEBUG; null.x;` + handler, "", "", "TypeError"},
		{"h.js", `if (!process.env.DEBUG) misspelt();` + handler, "", "", "ReferenceError"},
		{"h.js", `throw new Error("bad " + process.env.KEY);` + handler, withSettings + "secrets_at_start = true", "", "bad [secret."},
	} {
		file := filepath.Join(t.TempDir(), tt.file)
		if err := os.WriteFile(file, []byte(tt.script), 0o600); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		_, err := startBuilt(t.Context(), configured(t, tt.config), e, slog.New(plainLog{w: &log}), platformModule(t, e, file), file, "h.wasm")
		if (err == nil) != (tt.failure == "") || !strings.Contains(fmt.Sprint(err), tt.failure) || !strings.Contains(log.String(), tt.warning) {
			t.Errorf("%s: %v; %s", tt.script, err, &log)
		}
	}
}

func TestStoppedBuildWritesNothing(t *testing.T) {
	out := filepath.Join(t.TempDir(), "h.wasm")
	ctx, stop := context.WithCancel(t.Context())
	stop()
	c := NewBuild(configured(t, ""))
	c.SilenceErrors, c.SilenceUsage = true, true
	c.SetArgs([]string{"testdata/platform/handler.mjs", "--no-start", "-o", out})
	err := c.ExecuteContext(ctx)
	if _, missing := os.Stat(out); missing == nil || !strings.Contains(fmt.Sprint(err), "stopped") {
		t.Errorf("%v; the module: %v", err, missing)
	}
}

func TestProgressOfABuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		ctx, end := script.WithProgress(t.Context(), printProgress(&out), "reading")
		time.Sleep(4 * time.Second)
		script.Doing(ctx, "compiling")
		time.Sleep(4 * time.Second)
		if end(); out.String() != "3s: reading\n6s: compiling\n" {
			t.Error(out.String())
		}
	})
}
