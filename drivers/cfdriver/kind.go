package cfdriver

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/drivers"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "cloudflare", System: "cloudflare_queues",
	Settings: []drivers.Setting{
		{Name: "url", Form: drivers.URL, Example: defaultURL, Schemes: []string{"http", "https"}},
		{Name: "account", Required: true, Example: "023e105f4ecef8ad9ca31a8372d0c353", Check: checkAccount},
		{Name: "token", Form: drivers.Secret, Login: true, Required: true, Example: "env:CLOUDFLARE_API_TOKEN"},
	},
	Names: []string{"queue", "dead_queue"},
	Open: func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return Open(ctx, Options{URL: s.Text("url"), Account: s.Text("account"), Token: s.Text("token"),
			Store: o.Store, Worker: o.Worker, Logger: o.Logger, source: o.Source})
	},
}

func checkAccount(id string) error {
	if !hexID().MatchString(id) {
		return errors.New("is not an account's id; write its 32 hexadecimal digits")
	}
	return nil
}
