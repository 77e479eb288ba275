package rabbitdriver

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/settings"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "rabbitmq", System: "rabbitmq",
	Settings: settings.WithTLS([]drivers.Setting{
		{Name: "url", Form: drivers.URL, Login: true, Required: true, Several: true, Example: "amqp://127.0.0.1:5672/vhost",
			Schemes: []string{"amqp", "amqps"}},
		{Name: "user", Login: true, Example: "guesthand"},
		{Name: "password", Form: drivers.Secret, Login: true},
		settings.Replies(),
	}),
	Names:   []string{"queue", "type", "dead_queue", "hold_prefix"},
	Formats: []string{formatCelery},
	Check: func(s drivers.Settings) (string, error) {
		if key, err := settings.CheckTLS(s, "amqps"); err != nil {
			return key, err
		}
		return settings.Login(s)
	},
	Open: func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return Open(ctx, Options{URL: s.Text("url"), User: s.Text("user"), Password: s.Text("password"),
			Replies: s.List("replies"), Name: "guesthand " + o.Broker, Worker: o.Worker, Logger: o.Logger,
			files: settings.TLSFiles(s), source: o.Source})
	},
}
