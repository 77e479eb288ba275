package redisdriver

import (
	"context"
	"errors"
	"net"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/celery"
	"github.com/guesthand/guesthand/drivers/internal/settings"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "redis", System: "redis", Values: true, Fair: true, Keys: true, Priorities: true,
	Settings: settings.WithTLS([]drivers.Setting{
		{Name: "url", Form: drivers.URL, Login: true, Required: true, Example: "redis://127.0.0.1:6379/0",
			Schemes: []string{"redis", "rediss"}},
		{Name: "user", Login: true, Example: "guesthand"},
		{Name: "password", Form: drivers.Secret, Login: true},
		{Name: "sentinels", Form: drivers.List, Example: "a.example:26379", Check: checkSentinel},
		{Name: "sentinel_user", Login: true, Example: "guesthand"},
		{Name: "sentinel_password", Form: drivers.Secret, Login: true},
		{Name: "copies", Form: drivers.Integer, Most: 9},
	}),
	Names:   []string{"prefix", "list", "separator", "visibility_timeout"},
	Formats: []string{celery.Format},
	Results: true,
	Check: func(s drivers.Settings) (string, error) {
		if key, err := settings.CheckTLS(s, "rediss"); err != nil {
			return key, err
		}
		switch {
		case s.Text("sentinel_user") != "" && s.Text("sentinel_password") == "":
			return "sentinel_user", errors.New(`needs a password; add sentinel_password = "env:NAME"`)
		case s.Text("sentinel_password") != "" && len(s.List("sentinels")) == 0:
			return "sentinel_password", errors.New("has an effect only with Sentinels; add sentinels, or remove it")
		case s.Text("user") == "":
			return "", nil // a server may need only a password
		}
		return settings.Login(s)
	},
	Open: func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return Open(ctx, Options{URL: s.Text("url"), User: s.Text("user"), Password: s.Text("password"),
			Sentinels: s.List("sentinels"), SentinelUser: s.Text("sentinel_user"),
			SentinelPassword: s.Text("sentinel_password"), Copies: s.Integer("copies"),
			Name: "guesthand-" + o.Broker, Worker: o.Worker, Logger: o.Logger, files: settings.TLSFiles(s), source: o.Source})
	},
}

func checkSentinel(s string) error {
	host, port, err := net.SplitHostPort(s)
	if _, bad := strconv.ParseUint(port, 10, 16); err != nil || bad != nil || host == "" {
		return errors.New("is not an address with a port; write one such as a.example:26379")
	}
	return nil
}
