package config_test

import (
	"errors"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
)

// kinds has made-up drivers beside the memory one: the configuration needs to know no more of a driver
// than these tables say.
var kinds = []*drivers.Kind{&loft, &memdriver.Kind, &pigeon}

// loft keeps its messages in a directory.
var loft = drivers.Kind{
	Name: "loft", System: "loft", Values: true,
	Settings: []drivers.Setting{
		{Name: "dir", Form: drivers.Directory, Example: "data/loft", Default: "loft"},
		{Name: "sync", Form: drivers.Duration, Word: "always"},
		{Name: "listen", Form: drivers.Address},
	},
	Names: []string{"stream", "subject"},
}

// pigeon reaches its broker over the network, and keeps no values.
var pigeon = drivers.Kind{
	Name: "pigeon", System: "pigeon",
	Settings: []drivers.Setting{
		{Name: "url", Form: drivers.URL, Required: true, Several: true, Example: "pigeon://127.0.0.1:4222",
			Schemes: []string{"pigeon", "dove"}},
		{Name: "user", Example: "coo"},
		{Name: "password", Form: drivers.Secret},
		{Name: "certificate", Form: drivers.Path, Example: "ca.pem"},
		{Name: "food", Form: drivers.List, Example: "corn", Check: eatable},
		{Name: "treat", Example: "corn", Check: eatable},
		{Name: "flock", Form: drivers.Integer, Most: 9},
		{Name: "bag", Form: drivers.Size},
	},
	Names: []string{"ring"},
	Check: func(s drivers.Settings) (string, error) {
		if s.Text("user") != "" && s.Text("password") == "" {
			return "user", errors.New("has no password")
		}
		return "", nil
	},
}

func eatable(s string) error {
	if s == "salt" {
		return errors.New("is not for birds; write corn")
	}
	return nil
}
