package peers_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	densityVariable = "GUESTHAND_TEST_DENSITY"
	densityBegin    = "<!-- make bench density: begin -->"
	densityEnd      = "<!-- make bench density: end -->"
	// densityAnswer is the body of each script, with its name.
	densityAnswer = `{ who: %q, total: order.items.reduce((sum, x) => sum + x, 0) }`
	densityOrder  = `{"items":[1,2]}`
)

func scriptName(i int) string { return fmt.Sprintf("s%05d", i) }

// dense is a running program with many scripts.
type dense struct {
	*raceWorker
	url string
	ask func(d *dense, script string) (answer []byte, err error)
}

// TestDensityTable runs thousands of small scripts on one host, and the same scripts in workerd. It writes its own part of
// docs/reference/benchmarks.md. `.make/bench density` runs it.
func TestDensityTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" || os.Getenv(densityVariable) == "" || runtime.GOOS != "linux" {
		t.Skip("it needs Linux, " + outputVariable + " and " + densityVariable + ": .make/bench runs this")
	}
	scripts, cold, maximum, inUse := scaled(3000), scaled(200), scaled(10_000), scaled(500)
	host := newHost(t)
	var p page
	p.line("\nMeasured on %s\n", machineLine(host.bench(100, "--broker", "memory", "--rate", "0"), "each figure once"))

	peer := startWorkerd(t, scripts, func(i int) []byte {
		return []byte("export default { async fetch(request) { const order = await request.json(); return Response.json(" +
			fmt.Sprintf(densityAnswer, scriptName(i)) + "); } };")
	})
	peerFirst := peer.untilAnswer(scripts - 1)
	peer.rest()
	peerMemory := peer.memoryWithImages()
	peer.stop()

	site := newDenseSite(t, host)
	site.addScripts(0, scripts)
	ours := site.start()
	first := ours.untilAnswer(scripts - 1)
	ours.awaitChecks(scripts)
	check := (ours.cpu() - first) / float64(scripts)
	ours.rest()
	memory := ours.memoryWithImages()
	coldMessage := ours.answers(cold) / float64(cold)
	warmMessage := ours.answers(cold) / float64(cold)

	p.table(fmt.Sprintf("%d scripts", scripts), "workerd", "guesthand", "ratio", "target")
	p.line("| CPU time until the last script has answered | %s s | %s s | %s | 0.1 |", number(peerFirst), number(first), number(first/peerFirst))
	p.line("| memory at rest | %.0f MiB | %.0f MiB | %s | 0.1 |", peerMemory, memory, number(memory/peerMemory))
	peerLoad := peerFirst / float64(scripts)
	p.line("| CPU time to load a script (guesthand also runs a message) | %s ms | %s ms | %s | 3 |",
		number(1000*peerLoad), number(1000*coldMessage), number(coldMessage/peerLoad))
	p.line("| CPU time for a message to a loaded script, through the API | | %s ms | | |", number(1000*warmMessage))
	p.line("| CPU time to check and keep a new script, once | | %s ms | | |", number(1000*check))

	site.addScripts(scripts, maximum)
	ours.awaitChecks(maximum)
	ours.stop()
	ours = site.start()
	ours.awaitChecks(maximum)
	restart := ours.cpu()
	const idleTime = 20 * time.Second
	time.Sleep(idleTime) // a host tidies up its versions once after its start
	ours.rest()
	idle := ours.cpuOf(func() { time.Sleep(idleTime) }) / idleTime.Seconds()
	ours.answers(inUse)
	ours.answers(inUse)
	memory = ours.memoryWithImages()
	reload := ours.cpuOf(func() { succeed(t, host.command(site.dir, "reload")) })
	series := bytes.Count(ours.must("/metrics"), []byte("\nguesthand_"))
	ours.stop()

	p.line("")
	p.table(fmt.Sprintf("%d scripts", maximum), "guesthand", "target")
	p.line("| CPU time of a restart, until all are ready | %s s | |", number(restart))
	p.line("| share of one core when idle | %s %% | |", number(100*idle))
	p.line("| memory with %d in use | %.0f MiB | 1024 |", inUse, memory)
	p.line("| CPU time of a reload | %s s | 1 |", number(reload))
	p.line("| series in `/metrics` | %d | |", series)
	p.line("")
	fmt.Print(p.String())
	if err := replacePart(os.Getenv(outputVariable), densityBegin, densityEnd, p.String()); err != nil {
		t.Fatal(err)
	}
}

func freeAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func writeIn(t *testing.T, dir, name, text string) {
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// startWorkerd gives each script a service of its own, behind one that routes by the path.
func startWorkerd(t *testing.T, scripts int, script func(i int) []byte) *dense {
	const service = `(name = %q, worker = (modules = [(name = "main.js", esModule = embed "%[1]s.js")], ` +
		`compatibilityDate = "2025-01-01", compatibilityFlags = ["allow_eval_during_startup"], globalOutbound = "nowhere", bindings = [%s]))`
	dir, address := t.TempDir(), freeAddress(t)
	services := []string{`(name = "nowhere", network = (allow = []))`}
	var bindings []string
	for i := range scripts {
		name := scriptName(i)
		writeIn(t, dir, name+".js", string(script(i)))
		services = append(services, fmt.Sprintf(service, name, ""))
		bindings = append(bindings, fmt.Sprintf("(name = %q, service = %[1]q)", name))
	}
	writeIn(t, dir, "front.js", `export default { fetch: (request, env) => env[request.url.split("/").pop()].fetch(request) };`)
	services = append(services, fmt.Sprintf(service, "front", strings.Join(bindings, ", ")))
	writeIn(t, dir, "config.capnp", fmt.Sprintf(`using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (services = [%s], sockets = [(name = "http", address = %q, http = (), service = "front")]);`,
		strings.Join(services, ",\n"), address))
	programs, _ := filepath.Glob(filepath.Join(os.Getenv(densityVariable), "node_modules/@cloudflare/workerd-*/bin/workerd"))
	if len(programs) == 0 {
		t.Skip("npm has no workerd for this machine")
	}
	c := exec.Command(programs[0], "serve", "config.capnp")
	c.Dir = dir
	ask := func(d *dense, script string) ([]byte, error) { return d.request("/"+script, densityOrder) }
	return &dense{startRaceWorker(t, c), "http://" + address, ask}
}

// denseSite is the folder of a host.
type denseSite struct {
	t            *testing.T
	host         *measuredHost
	dir, address string
	module       []byte // of the first script
}

// newDenseSite builds one script, and fills the cache with its interpreter.
func newDenseSite(t *testing.T, host *measuredHost) *denseSite {
	s := &denseSite{t: t, host: host, dir: t.TempDir(), address: freeAddress(t)}
	writeIn(t, s.dir, "config.toml", fmt.Sprintf("[admin]\nlisten = %q\n[brokers.b]\ndriver = 'embedded'\n[queues.q]\nbroker = 'b'\n", s.address))
	writeIn(t, s.dir, "job.js", "export default (message) => { const order = message.json(); return "+fmt.Sprintf(densityAnswer, scriptName(0))+"; };")
	file := filepath.Join(s.dir, "plugins", scriptName(0)+".wasm")
	if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	succeed(t, host.command(s.dir, "build", "job.js", "-o", file))
	running := s.start()
	running.untilAnswer(0)
	running.stop()
	s.module = []byte(running.read(file))
	return s
}

// addScripts copies the module with other names in its script, because a build for each would take most of an hour.
func (s *denseSite) addScripts(from, to int) {
	for i := from; i < to; i++ {
		writeIn(s.t, filepath.Join(s.dir, "plugins"), scriptName(i)+".wasm",
			string(bytes.ReplaceAll(s.module, []byte(scriptName(0)), []byte(scriptName(i)))))
	}
}

func (s *denseSite) start() *dense {
	return &dense{startRaceWorker(s.t, s.host.command(s.dir, "run")), "http://" + s.address, askGuesthand}
}

func askGuesthand(d *dense, script string) ([]byte, error) {
	var message struct {
		ID       string
		TimedOut bool `json:"timed_out"`
		Runs     []struct {
			Result       string
			ResultBase64 []byte `json:"result_base64"`
		}
	}
	text, err := d.request("/v1/queues/q/jobs/"+script, densityOrder)
	if err == nil {
		err = json.Unmarshal(text, &message)
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(d.must("/v1/messages/"+message.ID+"?wait=60s"), &message); err != nil || len(message.Runs) == 0 {
		d.t.Fatalf("the message for %s has no run: %v", script, err)
	}
	return append(message.Runs[0].ResultBase64, message.Runs[0].Result...), nil
}

// request posts a body, or gets the path if the body is "".
func (d *dense) request(path, body string) ([]byte, error) {
	get := func() (*http.Response, error) { return http.Get(d.url + path) }
	if body != "" {
		get = func() (*http.Response, error) {
			return http.Post(d.url+path, "application/json", strings.NewReader(body))
		}
	}
	res, err := get()
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if res.StatusCode >= 300 {
		d.t.Fatalf("%s: %s: %s", path, res.Status, text)
	}
	return text, err
}

func (d *dense) must(path string) []byte {
	text, err := d.request(path, "")
	if err != nil {
		d.t.Fatal(err)
	}
	return text
}

// answered asks a script, and checks its answer. It returns false if the program does not listen yet.
func (d *dense) answered(i int) bool {
	got, err := d.ask(d, scriptName(i))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return false
	}
	if want := fmt.Sprintf(`{"who":%q,"total":3}`, scriptName(i)); err != nil || string(got) != want {
		d.t.Fatalf("%s answers %q, %v; want %s", scriptName(i), got, err, want)
	}
	return true
}

// untilAnswer returns the CPU time from the program's start until a script has answered, in seconds.
func (d *dense) untilAnswer(i int) float64 {
	d.await("an answer", func() bool { return d.answered(i) })
	return d.cpu()
}

// answers asks the first n scripts one after the other, and returns the CPU time for all.
func (d *dense) answers(n int) float64 {
	return d.cpuOf(func() {
		for i := range n {
			if !d.answered(i) {
				d.t.Fatal("the program does not listen any more")
			}
		}
	})
}

func (d *dense) cpuOf(f func()) float64 {
	before := d.cpu()
	f()
	return d.cpu() - before
}

// awaitChecks waits until so many handlers are ready. It asks seldom, because the answers count as the host's CPU time.
func (d *dense) awaitChecks(n int) {
	var ready struct{ Total int }
	for began := time.Now(); ready.Total < n; {
		time.Sleep(2 * time.Second)
		if time.Since(began) > 5*racePatience {
			d.t.Fatalf("only %d of %d handlers are ready; the host says:\n%.5000s", ready.Total, n, d.read(d.log))
		}
		if err := json.Unmarshal(d.must("/v1/handlers?search=ready&limit=1"), &ready); err != nil {
			d.t.Fatal(err)
		}
	}
}

// rest waits until the program uses less than a twentieth of a processor.
func (d *dense) rest() {
	const period = 5 * time.Second
	for d.cpuOf(func() { time.Sleep(period) }) > period.Seconds()/20 {
	}
}

var mappedSharedLine = regexp.MustCompile(`\nPss_Shmem:\s+(\d+) kB`)

// memoryWithImages is memory with all pages of the files in memory, also the ones that the process has not touched.
func (d *dense) memoryWithImages() float64 {
	total := d.memory()
	if m := mappedSharedLine.FindStringSubmatch(d.read(fmt.Sprintf("/proc/%d/smaps_rollup", d.pid))); m != nil {
		kib, _ := strconv.Atoi(m[1]) // it has only digits
		total -= float64(kib) / 1024
	}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", d.pid)) // the pattern is valid
	for _, file := range files {
		var stat syscall.Stat_t
		if name, _ := os.Readlink(file); strings.HasPrefix(name, "/memfd:") && syscall.Stat(file, &stat) == nil { // it may be closed by now
			total += float64(stat.Blocks) * 512 / (1 << 20)
		}
	}
	return total
}
