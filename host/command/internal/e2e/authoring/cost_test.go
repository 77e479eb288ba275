package authoring_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// limitsIn returns the section that a command has printed. It must have all these keys.
func limitsIn(t *testing.T, output string, keys ...string) string {
	t.Helper()
	section := regexp.MustCompile(`(?m)^\[handlers\..*\]\n(\w+ = .*\n)+`).FindString(output)
	for _, key := range keys {
		if !strings.Contains(section, "\n"+key+" = ") {
			t.Fatalf("no section with %s in:\n%s", key, output)
		}
	}
	return section
}

func TestLimitsOfAStartAreReadyToPaste(t *testing.T) {
	t.Parallel()
	for file, source := range map[string]string{
		"big.js": "const table = new Uint8Array(80 << 20);\nexport default () => table.length;",
		"big.py": "table = bytearray(80 << 20)\ndef handle(message): return len(table)",
	} {
		t.Run(file, func(t *testing.T) {
			const config = sitetest.PlainConfig + "[limits]\nstart_timeout = '2m'\n"
			s := sitetest.New(t, config)
			s.Write(file, source)
			_, stderr, status := s.Do("build", file, "-o", "plugins/big.job.wasm")
			section := limitsIn(t, stderr, "memory")
			if status != sitetest.ExitNotFine {
				t.Errorf("build ended with %d, want 1", status)
			}
			s.Must("build", file, "-o", "plugins/big.job.wasm", "--no-start")
			s.Says("check", sitetest.ExitNotFine, "\n"+section)
			s.Write("config.toml", config+section)
			if out := s.Must("check"); strings.Contains(out, "limits") {
				t.Errorf("with those limits, check says:\n%s", out)
			}
		})
	}
}

// ownCaches returns a function that runs commands with no compiled code from other tests, and with no data directory yet.
// It also returns the processor time of the command and its compilers.
func ownCaches(t *testing.T, s *sitetest.Site) (home string, do func(args ...string) (string, time.Duration)) {
	if err := os.RemoveAll(filepath.Join(s.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	home = t.TempDir()
	return home, func(args ...string) (string, time.Duration) {
		c := s.Command(args...)
		c.Env = append(c.Env, "GUESTHAND_CACHE="+home)
		out, err := c.CombinedOutput()
		if c.ProcessState == nil {
			t.Fatal(err)
		}
		return string(out), c.ProcessState.UserTime() + c.ProcessState.SystemTime()
	}
}

func TestLargeModuleIsRefusedEarlyAndCompiledOnce(t *testing.T) {
	// Not in parallel: compiler processes have a low priority.
	const low = sitetest.PlainConfig + "[limits]\ncompile_memory = '64MiB'\ncompile_time = '10s'\n"
	s := sitetest.New(t, low)
	s.Put("job.wasm", sitetest.BuildGuest(t, "largecode"))
	home, do := ownCaches(t, s)
	out, _ := do("check")
	s.Write("config.toml", low+limitsIn(t, out, "compile_memory", "compile_time"))
	out, refusing := do("invoke", "plugins/job.wasm", "--job", "other")
	if !strings.Contains(out, `it needs compile_memory = "`) {
		t.Errorf("with low limits, invoke says: %s", out)
	}

	if err := os.RemoveAll(filepath.Join(s.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	out, compiling := do("invoke", "plugins/job.wasm")
	if !strings.Contains(out, "outcome   success") || refusing > compiling/4 {
		t.Fatalf("the refusal took %s, and compiling %s: %s", refusing, compiling, out)
	}

	// With this limit, the host can only have the code from invoke.
	s.Write("config.toml", sitetest.PlainConfig+"[limits]\ncompile_time = '10ms'\n")
	c := s.Command("run")
	c.Env = append(c.Env, "GUESTHAND_CACHE="+home)
	p := s.StartWith(c)
	s.AwaitLoaded("job")
	s.Must("send", "q", "job", "--payload", "x", "--wait")
	p.Stop()
	if used := c.ProcessState.UserTime(); used > compiling/2 {
		t.Errorf("the host took %s, and compiling %s", used, compiling)
	}
}

func TestRepeatedStartsAreAProblem(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, strings.Replace(sitetest.PlainConfig, "none", address, 1)+"[limits]\nstart_timeout = '2m'\n")
	s.Write("slow.js", `const key = crypto.getRandomValues(new Uint8Array(16));
for (let i = 0; i < 2e6; i++) key[0]++;
export default () => key.length;`)
	s.BuildFor("slow.js", "slow")
	p := s.Start()
	s.AwaitLoaded("slow")
	for range 3 {
		s.Must("send", "q", "slow", "--payload", "x", "--wait")
	}
	s.Says("status", 0, "slow: it spends most of its time starting", "random numbers",
		`instances = "reuse"`, "3 starts", "guesthand profile --start plugins/slow.wasm")
	hosttest.Eventually(t, sitetest.Patience, "three runs are listed", func() bool { return len(s.Runs()) == 3 })
	for _, r := range s.Runs() {
		if took := r.Finished.Sub(r.Started); took < 10*time.Millisecond {
			t.Errorf("a run is listed with %s, which is less than its start", took)
		}
	}
	sitetest.Browse(t, "http://"+address+"/").Sees("Slow starts", "most of its time starting", `instances = "reuse"`)
	p.Stop()
}
