package plugindir

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// State says whether a job has a usable handler. The zero State is never returned.
type State int

// The states.
const (
	// Absent: there is no file for the job.
	Absent State = iota + 1
	// Loading: the first version of the file is still being written or loaded.
	Loading
	// Broken: the file was refused, and no earlier version serves.
	Broken
	// Ready: a version serves.
	Ready
)

// String is the state's name in logs, on the page and in the API.
func (s State) String() string {
	switch s {
	case Absent:
		return "absent"
	case Loading:
		return "loading"
	case Broken:
		return "broken"
	case Ready:
		return "ready"
	}
	return "unknown"
}

// MarshalText writes the state's name.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (s *State) UnmarshalText(text []byte) error {
	for _, known := range []State{Absent, Loading, Broken, Ready} {
		if known.String() == string(text) {
			*s = known
			return nil
		}
	}
	return fmt.Errorf("unknown plugin state %q", text)
}

// Plugin is one version of a handler with the settings it was loaded under.
type Plugin struct {
	version  *version
	handler  config.Handler
	warnings []config.Issue // about its sidecar
	source   *source        // nil for an earlier version
	recalled bool           // it has not started since this process has
	origin   *engine.Origin // of an earlier version that has not started with its usual one
}

// warning returns all warnings about the module and its sidecar, or "".
func (p *Plugin) warning() string {
	var all []string
	if w := p.version.facts.Warning; w != "" {
		all = append(all, w)
	}
	for _, w := range p.warnings {
		all = append(all, w.String())
	}
	return strings.Join(all, ". ")
}

// Module returns the started module, or nil if the Plugin is idle. Do not use it after Release, and do not close it.
func (p *Plugin) Module() *engine.Module { return p.version.module }

// Idle reports whether the version is checked, but has no module now. Directory.Demand replaces it by a Plugin that has one.
func (p *Plugin) Idle() bool { return p.version.module == nil }

// Use notes that a message needs the module, so that it is not dropped.
func (p *Plugin) Use(now time.Time) {
	const exactness = int64(time.Millisecond) // most runs only read, so that processors do not contend for the value
	used, ticks := &p.version.used, clock.Ticks(now)
	if last := used.Load(); ticks < last-exactness || ticks > last+exactness {
		used.Store(ticks)
	}
}

// Declared is engine.Module.Declared, also for an idle Plugin.
func (p *Plugin) Declared(name string) string {
	if p.Idle() {
		return p.version.facts.Declared[name]
	}
	return p.Module().Declared(name)
}

// Program is engine.Module.Program, also for an idle Plugin.
func (p *Plugin) Program() declared.Program {
	if p.Idle() {
		return p.version.facts.Program
	}
	return p.Module().Program()
}

// Start describes the version's latest start.
func (p *Plugin) Start() *engine.StartInfo { return p.version.facts.Start }

// staysLoaded reports whether the handler also works between its messages.
func (p *Plugin) staysLoaded() bool { return p.version.facts.Instances == engine.Worker }

// withoutModule returns an idle Plugin for the same version. The caller must release p.
func (p *Plugin) withoutModule() *Plugin {
	v := p.version
	idle := *p
	idle.version = &version{facts: v.facts, config: v.config}
	idle.version.facts.noteDeclarations(v.module, p.handler)
	return &idle
}

// Handler returns the job's effective settings, from configuration, sidecar and defaults. They
// are shared; do not change them.
func (p *Plugin) Handler() *config.Handler { return &p.handler }

// Digest is the SHA-256 of the module file, in hex.
func (p *Plugin) Digest() string { return p.version.facts.Digest }

// Release ends the use that Acquire began. If the version was replaced or removed, the last Release
// closes its module.
func (p *Plugin) Release() { p.version.release() }

// facts is what the host knows of a version without its module.
type facts struct {
	Digest       string            `json:"digest"`
	Size         int               `json:"size"`
	Dialect      engine.Dialect    `json:"dialect"`
	Instances    engine.Instances  `json:"instances"`
	InstancesWhy string            `json:"instances_why,omitempty"`
	NoImage      string            `json:"no_image,omitempty"` // see Status.NoImage
	Warning      string            `json:"warning,omitempty"`
	Declared     map[string]string `json:"declared,omitempty"`
	Program      declared.Program  `json:"program,omitempty"`
	Start        *engine.StartInfo `json:"-"`
	Held         uint64            `json:"-"`     // about how much memory the loaded module takes without its instances, in bytes
	Since        time.Time         `json:"since"` // when it was checked
	Cost         time.Duration     `json:"cost"`  // how long its latest load has taken
}

func factsOf(m *engine.Module, h config.Handler) facts {
	info := m.Info()
	f := facts{Digest: info.Digest, Size: info.Size, Dialect: info.Dialect, Instances: info.Instances,
		InstancesWhy: info.InstancesWhy, NoImage: m.SlowStart(), Warning: info.Warning, Start: info.Start}
	f.Held = uint64(info.Size)
	if info.Image != nil {
		f.Held += info.Image.Kept
	}
	f.noteDeclarations(m, h)
	return f
}

func (f *facts) noteDeclarations(m *engine.Module, h config.Handler) {
	f.Declared = m.Declarations()
	if h.Plan == "" { // each of thousands of customers could leave megabytes, and only the operator's own jobs have schedules
		f.Program = m.Program()
	}
}

// version is a started module with a count of its users. Settings that the engine does not need can
// change without a new version. An idle version has only its facts and its config, and needs no count.
type version struct {
	module *engine.Module
	facts  facts
	config engine.Config // without HTTP; see handler.HTTP
	close  func()        // closes the HTTP client
	closed func()        // is called last; may be nil
	refs   atomic.Int64  // 1 for the directory, and 1 for each run
	used   atomic.Int64  // the clock.Ticks of its latest message
	unkept atomic.Bool   // keep has failed; the job's load writes and reads it
}

func newVersion(m *engine.Module, c engine.Config, close func()) *version {
	v := &version{module: m, config: c, close: close}
	v.refs.Store(1)
	return v
}

// acquire adds a reference. It returns false if there are none left, because the module is then
// closed.
func (v *version) acquire() bool {
	for v.module != nil {
		n := v.refs.Load()
		if n == 0 {
			return false
		}
		if v.refs.CompareAndSwap(n, n+1) {
			break
		}
	}
	return true
}

func (v *version) release() {
	if v.module == nil {
		return
	}
	switch n := v.refs.Add(-1); {
	case n == 0:
		v.module.Close()
		v.close() // no run uses it any more
		if v.closed != nil {
			v.closed()
		}
	case n < 0:
		panic("plugindir: released more often than acquired")
	}
}
