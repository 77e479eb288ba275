package results

import (
	_ "embed"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

//go:embed descriptions.toml
var descriptions string

var settings = config.Settings{
	Key:          "results",
	Descriptions: descriptions,
	Defaults:     func(c *config.Config) { c.Results = config.Results{Keep: 24 * time.Hour, Max: 256 << 20} },
	Read:         readSettings,
}

func readSettings(n config.Node, c *config.Config) {
	r := &c.Results
	n.Table(config.Fields{
		"keep": func(n config.Node) {
			if r.Keep = 0; n.Value != "off" {
				config.Duration(&r.Keep)(n)
			}
		},
		"max": config.Size(&r.Max, 1<<20, 1<<50),
	})
}
