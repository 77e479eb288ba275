package pgdriver

import (
	"context"
	"errors"
	"regexp"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/settings"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "postgres", System: "postgres", Values: true, Fair: true, Keys: true, Priorities: true,
	Settings: []drivers.Setting{
		{Name: "url", Form: drivers.URL, Login: true, Required: true, Example: "postgres://127.0.0.1:5432/database",
			Schemes: []string{"postgres", "postgresql"}},
		{Name: "user", Login: true, Example: "guesthand"},
		{Name: "password", Form: drivers.Secret, Login: true},
		{Name: "schema", Example: defaultSchema, Default: defaultSchema, Check: checkSchema},
	},
	Names: []string{"queue"},
	Check: settings.Login,
	Open: func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		own := OptionsOf(s, o.Broker)
		own.Worker, own.Logger, own.visit, own.source = o.Worker, o.Logger, o.Visit, o.Source
		return Open(ctx, own)
	},
}

// OptionsOf returns the options that a broker's settings stand for.
func OptionsOf(s drivers.Settings, broker string) Options {
	return Options{URL: s.Text("url"), User: s.Text("user"), Password: s.Text("password"), Schema: s.Text("schema"),
		Name: "guesthand " + broker}
}

var schemaName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`) })

func checkSchema(s string) error {
	if !schemaName().MatchString(s) {
		return errors.New("is not a schema name; use lower case letters, digits and _, at most 63")
	}
	return nil
}
