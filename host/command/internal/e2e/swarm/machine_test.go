package swarm_test

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

//go:embed testdata/actor.wasm
var actorModule string

// actor returns a version of the handler.
func actor(version string) []byte {
	return wasmsection.Append([]byte(actorModule), "version", []byte(version))
}

// ownJobs are in the plug-in directory of each host.
var ownJobs = []string{"work", "other", "durable", "unique", "debounced", "limited", "bury"}

// No run takes as long as the drain, so a clean stop interrupts none. By default, memory would follow what other programs leave free.
const baseSettings = `
customer = "header:Customer"
drain = "20s"
memory = "8GiB"
admin = { listen = "127.0.0.1:7070", token = "env:ADMIN", deploy = true }
store.broker = "b"
store.handlers = true
ledger.payloads = "4KiB"
`

const queueSettings = `
queues.%[1]s.broker = "b"
queues.%[1]s.concurrency = 4
queues.%[1]s.lease = "10s"
queues.%[1]s.retry = { max_attempts = 20, max_stalls = 50, backoff = "fixed", delay = "2s" }
`

var queues = []string{"q", "r"}

// machine is a place for a host, with a disk that outlasts the host's processes.
type machine struct {
	name  string
	data  string
	lives int
	*process
}

// process is one life of a host.
type process struct {
	*host.Host
	*link
	w       *world
	name    string
	started time.Time
	client  *http.Client
	log     checktest.Log
	load    func() (*config.Config, error)
	running context.Context
	stop    func() error
}

func (w *world) newMachine(name string) *machine {
	plugins := filepath.Join(w.dir, name, "plugins")
	checktest.OK(w.t, "making the plug-in directory", os.MkdirAll(plugins, 0o700))
	for _, job := range ownJobs {
		hosttest.Install(w.t, plugins, job, actor("file"))
	}
	return &machine{name: name, data: w.newDisk()}
}

// newDisk returns an empty data directory. All hosts of a seed share their compiled code.
func (w *world) newDisk() string {
	cache := filepath.Join(w.dir, "cache")
	data, err := os.MkdirTemp(w.dir, "data")
	if err := errors.Join(err, os.MkdirAll(cache, 0o700), os.Symlink(cache, filepath.Join(data, "cache"))); err != nil {
		w.t.Errorf("making a data directory: %v", err) // a kill calls this in a goroutine of the host
	}
	return data
}

func (m *machine) up() bool { return m.process != nil && m.running.Err() == nil && !m.isCut() }

func (w *world) settings() string {
	text := baseSettings
	if !w.has("keys") {
		text += `store.key = "env:KEY"` + "\n"
	}
	for _, q := range queues {
		text += fmt.Sprintf(queueSettings, q)
	}
	for _, f := range w.on {
		if f.settings != nil {
			text += f.settings() + "\n"
		}
	}
	return text
}

// start starts the host of a machine unless it runs, and waits until it is ready.
func (w *world) start(m *machine) {
	if m.up() {
		return
	}
	if m.process != nil && m.isCut() {
		<-m.dead
	}
	m.lives++
	p := &process{w: w, name: fmt.Sprint(m.name, m.lives), started: time.Now(), link: newLink(w.Uint64())}
	w.note("%s starts", p.name)
	kind, settings := w.broker.connect(p.link)
	own := fmt.Sprintf("data = %q\nbrokers.b = { driver = %q%s }\n", m.data, kind.Name, settings)
	p.load = func() (*config.Config, error) {
		getenv := func(name string) (string, bool) { return featuretest.Env(name), true }
		return config.Parse(filepath.Join(w.dir, m.name, "config.toml"), []byte(own+w.settings()), getenv, []*drivers.Kind{kind})
	}
	o := host.Options{Config: checktest.Must(p.load())(w.t), Logger: slog.New(slog.NewTextHandler(p, nil)), Version: "test"}
	o.Name, o.PollPlugins = p.name, true
	p.Host = checktest.Must(host.New(w.t.Context(), o))(w.t)

	listener, client := featuretest.Listen()
	ctx, cancel := context.WithCancel(context.Background())
	var serving errgroup.Group
	serving.Go(func() error { return p.Run(ctx) })
	serving.Go(func() error { return admin.NewServer(p.Host, o.Config.Admin, o.Logger).Serve(ctx, listener) })
	p.client, p.running = client, ctx
	var ending errgroup.Group
	ending.Go(func() error { return errors.Join(serving.Wait(), p.Close(context.Background())) })
	p.stop = func() error {
		cancel()
		return ending.Wait()
	}
	p.onCut = func() { w.bury(m, p) }
	m.process = p
	w.t.Cleanup(func() {
		if m.process == p {
			w.stop(m)
		}
	})
	w.rest.Watch(resttest.Host{Name: p.name, Service: resttest.Until(ctx, p.Host), Log: p.log.String})
	w.until(p.name+" is ready", func() bool { return strings.Contains(p.log.String(), "msg=ready") })
}

func (w *world) startAll() {
	for _, m := range w.hosts {
		w.start(m)
	}
}

// stop drains the host of a machine, if it runs.
func (w *world) stop(m *machine) {
	if !m.up() {
		return
	}
	w.note("%s stops", m.process.name)
	if err := m.process.stop(); err != nil && !m.troubled(time.Now()) {
		w.t.Errorf("stopping %s: %v", m.process.name, err)
	}
}

// anyHost returns a host that runs. It starts one if there is none.
func (w *world) anyHost() *machine {
	m := pick(w, where(w.hosts, (*machine).up)...)
	if m == nil {
		m = w.hosts[0]
		w.start(m)
	}
	return m
}

// Write takes a line of the host's log. Nothing of a killed host counts.
func (p *process) Write(line []byte) (int, error) {
	if p.isCut() {
		return len(line), nil
	}
	_, text, _ := strings.Cut(strings.TrimSpace(string(line)), " level=")
	if e, ok := parseEvent(text); ok {
		e.at, e.host = time.Now(), p
		p.w.record(e)
		return len(line), nil
	}
	if !strings.Contains(text, "msg=audit") {
		p.w.note("    %s %.400s", p.name, text)
	}
	return p.log.Write(line)
}

// bury ends a process whose link is cut. Goroutines cannot be killed, so they go on for a while, without a broker or a log. The machine
// goes on with a copy of its disk from the moment of the kill.
func (w *world) bury(m *machine, p *process) {
	w.note("%s is killed", p.name)
	from := m.data
	m.data = w.newDisk()
	if err := copyDisk(from, m.data); err != nil {
		w.t.Errorf("copying the disk of %s: %v", p.name, err)
	}
	w.closing.Go(func() { w.note("the remains of %s have ended: %.100q", p.name, fmt.Sprint(p.stop())) })
}

// copyDisk copies a data directory that is in use. Two equal readings show that it has the files of one moment.
func copyDisk(from, to string) error {
	var last map[string]string
	for {
		files, err := readDisk(from)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err == nil && maps.Equal(files, last) {
			break
		}
		last = files
	}
	for name, content := range last {
		file := filepath.Join(to, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content), 0o600)); err != nil {
			return err
		}
	}
	return nil
}

func readDisk(dir string) (map[string]string, error) {
	files := map[string]string{}
	return files, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || strings.HasSuffix(name, "-shm") { // SQLite makes that file again
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(content)
		return err
	})
}
