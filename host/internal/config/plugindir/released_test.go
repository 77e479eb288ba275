package plugindir_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func sized(s string) string { return string([]byte{byte(len(s))}) + s }

// scriptLike returns a small module with these further exports and custom sections. Like the first JavaScript runtime,
// it reads the clock while it starts, so it gets no image.
func scriptLike(unfinished bool, sections ...string) []byte {
	exports := "\x03" + sized("memory") + "\x02\x00" + sized("_initialize") + "\x00\x01" + sized("handle") + "\x00\x02"
	if unfinished {
		exports = "\x04" + exports[1:] + sized("guesthand_unfinished") + "\x00\x03"
	}
	wasm := "\x00asm\x01\x00\x00\x00" +
		"\x01" + sized("\x04"+"\x60\x03\x7f\x7e\x7f\x01\x7f"+"\x60\x00\x00"+"\x60\x00\x01\x7e"+"\x60\x00\x01\x7f") +
		"\x02" + sized("\x01"+sized("wasi_snapshot_preview1")+sized("clock_time_get")+"\x00\x00") +
		"\x03" + sized("\x03\x01\x02\x03") + "\x05" + sized("\x01\x00\x01") + "\x07" + sized(exports) +
		"\x0a" + sized("\x03"+sized("\x00\x41\x00\x42\x00\x41\x00\x10\x00\x1a\x0b")+sized("\x00\x42\x00\x0b")+sized("\x00\x41\x00\x0b"))
	for _, name := range sections {
		wasm += "\x00" + sized(sized(name)+"text")
	}
	return []byte(wasm)
}

func TestOldScriptsShareInstances(t *testing.T) {
	old := scriptLike(false, "guesthand.script", "guesthand.script.name")
	jobs := map[string]struct {
		wasm    []byte
		config  string
		want    engine.Instances
		rebuild bool
	}{
		"old":      {old, ``, engine.Reuse, true},
		"auto":     {old, `instances = "auto"`, engine.Reuse, true},
		"fresh":    {old, `instances = "fresh"`, engine.Fresh, true},
		"durable":  {old, `durable = true`, engine.Fresh, true},
		"recorded": {old, `record = { share = 1.0 }`, engine.Fresh, true},
		"rebuilt":  {scriptLike(true, "guesthand.script", "guesthand.script.name"), ``, engine.Fresh, false},
		"other":    {scriptLike(false), ``, engine.Fresh, false},
	}
	f, text := setUp(t), ""
	for job, tt := range jobs {
		f.old(job+".wasm", tt.wasm)
		text += "[handlers." + job + "]\n" + tt.config + "\n"
	}
	f.configure(text)
	f.open(f.options())
	for job, tt := range jobs {
		f.serves(job, "")
		s := f.status(job)
		if s.Instances != tt.want || strings.Contains(s.Warning, "rebuild") != tt.rebuild {
			t.Errorf("%s: %s with the warning %q, want %s", job, s.Instances, s.Warning, tt.want)
		}
		if s.Instances == engine.Fresh && !strings.Contains(s.InstancesWhy, "reads the clock") {
			t.Errorf("%s should have no image: %s", job, s.InstancesWhy)
		}
	}
}

// A sidecar over a ceiling serves. The warning is in the log and in the status, until the sidecar is corrected.
func TestSidecarOverACeiling(t *testing.T) {
	f := setUp(t)
	f.old("job.wasm", version(t, 'A'))
	f.old("job.toml", []byte(`timeout = "15m"`))
	var log bytes.Buffer
	o := f.options()
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	f.open(o)
	f.await("job", plugindir.Loaded)
	f.serves("job", "version A")
	const warning = "job.toml:1: timeout: 15m is over this host's maximum, so 10m is used; raise limits.max_timeout"
	if s := f.status("job"); !strings.Contains(s.Warning, warning) || f.Handlers()["job"].Timeout != 10*time.Minute {
		t.Errorf("timeout %s with the warning %q", f.Handlers()["job"].Timeout, s.Warning)
	}

	f.rename("job.toml", []byte(`timeout = "10m"`))
	f.await("job", plugindir.Loaded)
	if s := f.status("job"); s.Warning != "" {
		t.Errorf("after the correction: %q", s.Warning)
	}
	f.stop()
	if strings.Count(log.String(), warning) != 1 {
		t.Errorf("the log should have the warning once:\n%s", &log)
	}
}

// A kept version is the module's own bytes in JOB/DIGEST.wasm. Another place needs a new format (docs/reference/compatibility.md).
func TestStoredEarlierVersion(t *testing.T) {
	f := setUp(t)
	f.configure("[handlers.job]\ndurable = true\n")
	f.old("job.wasm", version(t, 'B'))
	o, earlier := f.options(), version(t, 'A')
	o.Kept = t.TempDir()
	digest := fmt.Sprintf("%x", sha256.Sum256(earlier))
	if err := errors.Join(os.Mkdir(filepath.Join(o.Kept, "job"), 0o700),
		os.WriteFile(filepath.Join(o.Kept, "job", digest+".wasm"), earlier, 0o600)); err != nil {
		t.Fatal(err)
	}
	p, _ := f.open(o).Acquire("job")
	defer p.Release()
	old, err := f.Earlier(t.Context(), p, digest)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Release()
	if r := old.Module().Run(&engine.Call{}); string(r.Output) != "version A" {
		t.Errorf("the kept version gives %q", r.Output)
	}
}
