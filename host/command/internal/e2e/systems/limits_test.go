//go:build linux

package systems_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
)

const manySlots = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
concurrency = 100
[admin]
listen = "none"
`

// Each handler waits, so that runs pile up, and computes, so that they take threads.
var busyHandlers = map[string]string{
	"js.js": `export default async () => {
		await new Promise((done) => setTimeout(done, 20));
		let sum = 0;
		for (let i = 0; i < 5e4; i++) sum += i % 7;
	}`,
	"py.py": "import time\ndef handle(message):\n    time.sleep(0.02)\n    sum(i % 7 for i in range(20000))\n",
}

// A host with 100 slots and 16 processors compiles its modules and runs all messages under a limit. check and its log name the limit.
func TestTightLimits(t *testing.T) {
	type limit struct{ flag, says string }
	limits := []limit{{"--nproc=40", "limit of 40 threads (ulimit -u"}, {"--as=3221225472", "limit of 3 GiB on address space (ulimit -v"}}
	jobs, each := []string{"js"}, 200
	if sitetest.Soak() {
		limits = append(limits, limit{"--nproc=24", "too low for even one run"}, limit{"--nproc=32", "32 threads"},
			limit{"--nproc=64", "64 threads"}, limit{"--nproc=100", "100 threads"}, limit{"--as=2684354560", "2560 MiB on address space"},
			limit{"--as=4294967296", "4 GiB on address space"}, limit{"--as=8589934592", "8 GiB on address space"},
			limit{"--data=1073741824", "1 GiB on address space (ulimit -d"})
		jobs, each = []string{"js", "py", "go"}, 1000
	}
	modules := busyModules(t, jobs)
	for _, l := range limits {
		t.Run(l.flag[2:], func(t *testing.T) {
			s, limited := limitedSite(t, modules, l.flag)
			if out, err := limited("check").CombinedOutput(); err != nil || !strings.Contains(string(out), l.says) {
				t.Errorf("check: %v, want %q in\n%s", err, l.says, out)
			}
			if err := os.RemoveAll(filepath.Join(s.Dir, "data")); err != nil { // the host must compile too
				t.Fatal(err)
			}
			host := s.StartWith(limited("run"))
			host.WaitFor(l.says)
			payload := []byte(strings.Repeat("x", 20<<10))
			for _, job := range jobs {
				s.AwaitLoaded(job)
			}
			for range each / 100 {
				for _, job := range jobs {
					s.SendAll("q", slices.Repeat([]drivers.Message{{Job: job, Payload: payload}}, 100))
				}
			}
			hosttest.Eventually(t, 10*sitetest.Patience, "the queue is empty", func() bool { return s.Drained("q") })
			host.WaitFor("the system allows no more instances")
			for _, job := range jobs {
				if runs := s.Runs("--job", job, "--outcome", "success", "--limit", "1000"); len(runs) != each {
					t.Errorf("%s has %d successes, want %d", job, len(runs), each)
				}
			}
		})
	}
}

// A configuration may ask for more memory than the address space has. Handlers then keep their images, and one that takes too much fails alone.
func TestMoreMemoryThanAddressSpace(t *testing.T) {
	t.Parallel()
	s, limited := limitedSite(t, busyModules(t, nil), "--as=4294967296")
	s.Write("config.toml", `memory = "4GiB"`+manySlots+"[limits]\nmemory = \"3GiB\"\nmax_memory = \"3GiB\"\n")
	s.Write("fill.js", `export default (m) => { const all = []; for (let i = 0; i < m.text; i++) all.push(new ArrayBuffer(1 << 24)); return "fits"; }`)
	jobs := []string{"a", "b", "c", "d"}
	s.Shell("guesthand build fill.js && for job in " + strings.Join(jobs, " ") + "; do cp fill.wasm plugins/$job.wasm; done")
	host := s.StartWith(limited("run"))
	for _, job := range jobs {
		if got := s.SendAndWait(job, "4"); !strings.Contains(got, "fits") {
			t.Errorf("64 MiB in %s: %s", job, got)
		}
	}
	if got := s.SendAndWait("a", "100"); !strings.Contains(got, "memory") {
		t.Errorf("1,600 MiB: %s", got)
	}
	host.WaitFor("on address space (ulimit -v, LimitAS) leaves less memory than the handler may use")
	if lost := host.Find(1, "memory image", "must start an instance"); len(lost) > 0 {
		t.Errorf("a handler has lost its image: %s", lost)
	}
}

// busyModules returns a folder with the program, and with a module for each job in plugins.
func busyModules(t *testing.T, jobs []string) string {
	s := sitetest.New(t, manySlots)
	for file, source := range busyHandlers {
		if job := strings.Split(file, ".")[0]; slices.Contains(jobs, job) {
			s.Write(file, source)
			s.Must("build", file, "-o", s.Plugin(job+".wasm"))
		}
	}
	if slices.Contains(jobs, "go") {
		s.Put("go.wasm", sitetest.BuildGuest(t, "busy"))
	}
	if err := programtest.Install(filepath.Join(s.Dir, "guesthand")); err != nil {
		t.Fatal(err)
	}
	return s.Dir
}

// limitedSite returns a site with a cache of its own, and a function for its commands under a limit of prlimit. In a new user
// namespace, the user's other threads do not count. Root is exempt from the limit on threads, so root changes to another user.
func limitedSite(t *testing.T, modules, flag string) (*sitetest.Site, func(args ...string) *exec.Cmd) {
	s := &sitetest.Site{T: t, Dir: t.TempDir()}
	line := []string{"prlimit", flag}
	s.Shell(`cp -R "$FROM/plugins" "$FROM/config.toml" . && ln "$FROM/guesthand" .`, "FROM="+modules)
	if strings.HasPrefix(flag, "--nproc") {
		line = append([]string{"unshare", "-U"}, line...)
		if os.Getuid() == 0 {
			line = append([]string{"setpriv", "--reuid=61234", "--regid=61234", "--clear-groups"}, line...)
			s.Shell("chown -R 61234 . && chmod 755 ..")
		}
	}
	needs(t, line...)
	return s, func(args ...string) *exec.Cmd {
		c := exec.Command(line[0], slices.Concat(line[1:], []string{"./guesthand"}, args)...)
		c.Dir, c.Env = s.Dir, append(os.Environ(), "GUESTHAND_CONFIG=", "GUESTHAND_CACHE="+filepath.Join(s.Dir, "data", "user"), "GOMAXPROCS=16")
		return c
	}
}
