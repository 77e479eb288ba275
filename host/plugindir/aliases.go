// Package plugindir is kept only for compatibility. Package host/internal/config/plugindir documents its names.
package plugindir

import (
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

type (
	Assignment = plugindir.Assignment
	Demand     = plugindir.Demand
	Upload     = plugindir.Upload
	State      = plugindir.State
	Plugin     = plugindir.Plugin
	Options    = plugindir.Options
	Directory  = plugindir.Directory
	Status     = plugindir.Status
	Kind       = plugindir.Kind
	Change     = plugindir.Change
)

const (
	Absent  = plugindir.Absent
	Loading = plugindir.Loading
	Broken  = plugindir.Broken
	Ready   = plugindir.Ready
	Loaded  = plugindir.Loaded
	Refused = plugindir.Refused
	Removed = plugindir.Removed
)

var (
	ErrUnread      = plugindir.ErrUnread
	ErrNoVersion   = plugindir.ErrNoVersion
	ErrReplaced    = plugindir.ErrReplaced
	ErrNoDirectory = plugindir.ErrNoDirectory
)

func Open(o Options) (*Directory, error) { return plugindir.Open(o) }

func Cause(err error) error { return plugindir.Cause(err) }

func EngineConfig(h config.Handler) engine.Config { return plugindir.EngineConfig(h) }

func WithHTTP(c engine.Config, h config.Handler, onCall func(job, result string)) (granted engine.Config, close func()) {
	return plugindir.WithHTTP(c, h, onCall)
}
