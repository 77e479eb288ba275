package plugindir

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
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
}

// warning returns all warnings about the module and its sidecar, or "".
func (p *Plugin) warning() string {
	var all []string
	if w := p.version.info.Warning; w != "" {
		all = append(all, w)
	}
	for _, w := range p.warnings {
		all = append(all, w.String())
	}
	return strings.Join(all, ". ")
}

// Module returns the started module. Do not use it after Release, and do not close it.
func (p *Plugin) Module() *engine.Module { return p.version.module }

// Handler returns the job's effective settings, from configuration, sidecar and defaults. They
// are shared; do not change them.
func (p *Plugin) Handler() *config.Handler { return &p.handler }

// Digest is the SHA-256 of the module file, in hex.
func (p *Plugin) Digest() string { return p.version.info.Digest }

// Release ends the use that Acquire began. If the version was replaced or removed, the last Release
// closes its module.
func (p *Plugin) Release() { p.version.release() }

// version is a started module with a count of its users. Settings that the engine does not need can
// change without a new version.
type version struct {
	module *engine.Module
	info   engine.ModuleInfo
	config engine.Config // without HTTP; see handler.HTTP
	loaded time.Time
	close  func()       // closes the HTTP client
	closed func()       // is called last; may be nil
	refs   atomic.Int64 // 1 for the directory, and 1 for each run
	unkept atomic.Bool  // keep has failed; the job's load writes and reads it
}

func newVersion(m *engine.Module, c engine.Config, close func()) *version {
	v := &version{module: m, info: m.Info(), config: c, close: close, loaded: time.Now()}
	v.refs.Store(1)
	return v
}

// acquire adds a reference. It returns false if there are none left, because the module is then
// closed.
func (v *version) acquire() bool {
	for {
		n := v.refs.Load()
		if n == 0 {
			return false
		}
		if v.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (v *version) release() {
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
