package embeddeddriver

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/settings"
	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "embedded", System: "nats", Values: true, Fair: true, Keys: true, Priorities: true,
	Settings: []drivers.Setting{
		{Name: "dir", Form: drivers.Directory, Example: "data/broker", Default: "broker"},
		{Name: "sync", Form: drivers.Duration, Word: "always"},
		{Name: "listen", Form: drivers.Address},
		{Name: "user", Example: "guesthand"},
		{Name: "password", Form: drivers.Secret, Login: true},
		{Name: "peers", Form: drivers.List, Example: "a.example:6222", Check: checkPeer},
		{Name: "self", Example: "a.example:6222"},
		{Name: "secret", Form: drivers.Secret, Private: true},
	},
	Names: natsdriver.Kind.Names,
	Alone: func(s drivers.Settings) bool { return !OptionsOf(s).clustered() },
	Check: func(s drivers.Settings) (string, error) {
		if key, err := settings.Login(s); err != nil {
			return key, err
		}
		if key, err := OptionsOf(s).checkCluster(); err != nil {
			return key, err
		}
		return "listen", OptionsOf(s).checkListen()
	},
	Open: func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		own := OptionsOf(s)
		own.LockWait, own.Worker, own.Logger = o.LockWait, o.Worker, o.Logger
		own.Visit = o.Visit
		own.CacheBytes = o.CacheBytes
		own.source = o.Source
		return Open(ctx, own)
	},
}

// OptionsOf returns the options that a broker's settings describe.
func OptionsOf(s drivers.Settings) Options {
	return Options{Dir: s.Text("dir"), SyncAlways: s.Text("sync") == "always", Sync: s.Duration("sync"),
		Listen: s.Text("listen"), User: s.Text("user"), Password: s.Text("password"),
		Peers: s.List("peers"), Self: s.Text("self"), Secret: s.Text("secret")}
}
