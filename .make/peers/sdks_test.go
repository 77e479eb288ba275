package peers_test

import (
	"errors"
	"fmt"
	"math"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
)

const (
	sdksPipVariable = "GUESTHAND_TEST_SDKS_PIP"
	sdksNPMVariable = "GUESTHAND_TEST_SDKS_NPM"
	sdksBegin       = "<!-- make bench sdks: begin -->"
	sdksEnd         = "<!-- make bench sdks: end -->"
	sdkPython       = "python3.13" // the version that handlers have
	sdkPayload      = "two teas"
	sdkModule       = "plugins/job.wasm"

	// A round ends after maxSDKCalls, or after sdkRound and minSDKCalls.
	sdkRound                 = time.Second
	minSDKCalls, maxSDKCalls = 20, 600
	sdkWarmUpRounds          = 1
	nodeWarmUpCalls          = 3000 // until then Node compiles hot code
)

// sdkJobs are files in testdata/sdks.
var sdkJobs = []struct{ file, name string }{
	{"with_anthropic.py", "anthropic, Python"},
	{"with_boto3.py", "boto3 (SQS), Python"},
	{"with_openai.py", "openai, Python"},
	{"with_stripe.py", "stripe, Python"},
	{"with_aws.mjs", "AWS (SQS), JavaScript"},
	{"with_openai.mjs", "openai, JavaScript"},
	{"with_stripe.mjs", "stripe, JavaScript"},
}

// sdkFigures are in ms for each message. warm is 0 if the warm image is refused.
type sdkFigures struct{ plain, fresh, reuse, warm float64 }

// TestSDKsTable measures one call with a service's SDK. It writes its own part of docs/reference/benchmarks.md, if all rows
// were measured. `.make/bench sdks` runs it.
func TestSDKsTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" || os.Getenv(sdksPipVariable) == "" || os.Getenv(sdksNPMVariable) == "" || runtime.GOOS != "linux" {
		t.Skip("it needs Linux, " + outputVariable + ", " + sdksPipVariable + " and " + sdksNPMVariable + ": .make/bench runs this")
	}
	versions := versionOf(t, sdkPython) + " and Node " + versionOf(t, "node")
	host := newHost(t)
	var p page
	probe := host.bench(100, "--broker", "memory", "--rate", "0")
	p.line("\nMeasured on %s\n", machineLine(probe, fmt.Sprintf("%s, medians of %d rounds", versions, raceRounds)))
	p.table("SDK", "plain", "fresh", "reuse", "fresh, warm image", "fresh to plain", "fresh to reuse")
	rows, toPlain, toReuse := 0, 1.0, 1.0
	for _, job := range sdkJobs {
		t.Run(job.file, func(t *testing.T) {
			f := newSDKSite(t, host).measureAll(job.file)
			warm := "refused"
			if f.warm > 0 {
				warm = number(f.warm) + " ms"
			}
			p.line("| %s | %s ms | %s ms | %s ms | %s | %s | %s |", job.name, number(f.plain), number(f.fresh), number(f.reuse), warm,
				number(f.fresh/f.plain), number(f.fresh/f.reuse))
			rows++
			toPlain *= f.fresh / f.plain
			toReuse *= f.fresh / f.reuse
		})
	}
	p.line("| geometric mean | | | | | %s | %s |\n", number(math.Pow(toPlain, 1/float64(rows))), number(math.Pow(toReuse, 1/float64(rows))))
	fmt.Print(p.String())
	if rows == len(sdkJobs) && !t.Failed() {
		if err := replacePart(os.Getenv(outputVariable), sdksBegin, sdksEnd, p.String()); err != nil {
			t.Fatal(err)
		}
	}
}

// versionOf skips the test if the program does not run.
func versionOf(t *testing.T, program string) string {
	out, err := exec.Command(program, "--version").Output()
	if err != nil {
		t.Skipf("it needs %s: %v", program, err)
	}
	return strings.TrimPrefix(strings.TrimSpace(string(out)), "v")
}

// sdkSite is a copy of the jobs with their libraries, and a service for them.
type sdkSite struct {
	t        *testing.T
	host     *measuredHost
	dir, url string
	service  sdkService
}

func newSDKSite(t *testing.T, host *measuredHost) *sdkSite {
	s := &sdkSite{t: t, host: host, dir: t.TempDir()}
	server := httptest.NewServer(&s.service)
	t.Cleanup(server.Close)
	s.url = server.URL
	if err := errors.Join(os.CopyFS(s.dir, os.DirFS("testdata/sdks")), os.MkdirAll(filepath.Join(s.dir, "plugins", "payloads"), 0o700),
		os.Symlink(os.Getenv(sdksPipVariable), filepath.Join(s.dir, "packages")),
		os.Symlink(filepath.Join(os.Getenv(sdksNPMVariable), "node_modules"), filepath.Join(s.dir, "node_modules"))); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(s.dir, "data"))
	s.write("plugins/payloads/first.txt", "a coffee")
	s.write("plugins/payloads/second.txt", "three cakes")
	s.write("plugins/payloads/expected.json", fmt.Sprintf(`{"first.txt": {"result": %q}, "second.txt": {"result": %[1]q}}`, sdkResult))
	return s
}

func (s *sdkSite) write(name, text string) {
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *sdkSite) measureAll(file string) (f sdkFigures) {
	f.plain = s.measure("plain", s.plain(file))
	s.configure("fresh")
	succeed(s.t, s.host.command(s.dir, "build", file, "-o", sdkModule, "--no-start"))
	f.fresh = s.measure("fresh", s.guesthand())
	s.configure("reuse")
	f.reuse = s.measure("reuse", s.guesthand())
	s.configure("fresh")
	switch out, err := s.host.command(s.dir, "test", sdkModule, "--warm").CombinedOutput(); {
	case err == nil:
		f.warm = s.measure("warm", s.guesthand())
	case strings.Contains(string(out), "no warm image"):
		s.t.Logf("%s", out)
	default:
		s.t.Fatalf("test --warm: %v\n%s", err, out)
	}
	return f
}

// plain returns the command that calls the job in a loop, without guesthand and without a queue.
func (s *sdkSite) plain(file string) *exec.Cmd {
	program := map[string]string{".py": sdkPython, ".mjs": "node"}[filepath.Ext(file)]
	c := exec.Command(program, "plain"+filepath.Ext(file), file, sdkPayload, sdkResult)
	c.Dir = s.dir
	c.Env = append(os.Environ(), "SERVICE="+s.url, "PYTHONPATH=packages", "PYTHONDONTWRITEBYTECODE=1", "AWS_EC2_METADATA_DISABLED=true")
	return c
}

const sdkConfig = `[admin]
listen = "none"
[brokers.b]
driver = "redis"
url = %q
[queues.q]
broker = "b"
concurrency = 1
retry = { max_attempts = 1 }
[handlers.job]
instances = %q
start_timeout = "5m"
memory = "256MiB"
http = { allow = [%q], allow_private = ["127.0.0.1"] }
config = { SERVICE = %[3]q }
`

// configure writes a configuration with an empty queue.
func (s *sdkSite) configure(instances string) {
	s.write("config.toml", fmt.Sprintf(sdkConfig, redistest.Start(s.t).URL, instances, s.url))
}

// guesthand fills the queue with more messages than measure uses, and returns the command of the host.
func (s *sdkSite) guesthand() *exec.Cmd {
	backlog := strconv.Itoa((sdkWarmUpRounds + raceRounds + 2) * maxSDKCalls)
	succeed(s.t, s.host.command(s.dir, "send", "q", "job", "--payload", sdkPayload, "--count", backlog))
	return s.host.command(s.dir, "run")
}

// measure returns the worker's milliseconds of CPU time for each call.
func (s *sdkSite) measure(name string, worker *exec.Cmd) float64 {
	calls := &s.service.calls
	calls.Store(0)
	w := startRaceWorker(s.t, worker)
	first := int64(minSDKCalls)
	if worker.Args[0] == "node" {
		first = nodeWarmUpCalls
	}
	w.await("the first calls", func() bool { return calls.Load() >= first })
	var cpu []float64
	for range sdkWarmUpRounds + raceRounds {
		began, used, before := time.Now(), w.cpu(), calls.Load()
		w.await("more calls", func() bool {
			done := calls.Load() - before
			return done >= maxSDKCalls || (done >= minSDKCalls && time.Since(began) >= sdkRound)
		})
		cpu = append(cpu, 1000*(w.cpu()-used)/float64(calls.Load()-before))
	}
	w.stop()
	if log := w.read(w.log); strings.Contains(log, "no warm image") {
		s.t.Fatalf("the host does not use the warm image:\n%.5000s", log)
	}
	s.t.Logf("%s: CPU time %.2f ms", name, cpu)
	return median(cpu[sdkWarmUpRounds:])
}
