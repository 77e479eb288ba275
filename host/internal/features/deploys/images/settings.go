package images

import (
	_ "embed"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
)

const key = "images"

//go:embed descriptions.toml
var descriptions string

// Table reads [images].
var Table = config.Settings{Key: key, Descriptions: descriptions, Read: readSettings, Check: checkSettings,
	Defaults: func(c *config.Config) { config.Keep(c, key, &Settings{Max: 8 << 30, Keep: 7 * 24 * time.Hour}) }}

// Settings is [images].
type Settings struct {
	Max            int64
	Keep           time.Duration // 0: no images are stored
	AcrossRestarts bool
}

func readSettings(n config.Node, c *config.Config) {
	s := config.Own[Settings](c, key)
	n.Table(config.Fields{
		"max": config.Size(&s.Max, 1<<20, 1<<50),
		"keep": func(n config.Node) {
			if s.Keep = 0; n.Value != "off" {
				config.Duration(&s.Keep)(n)
			}
		},
		"across_restarts": config.Boolean(&s.AcrossRestarts),
	})
}

func checkSettings(n config.Node, c *config.Config) {
	if config.Own[Settings](c, key).AcrossRestarts && c.Store.Key == "" {
		n.Key("across_restarts").Fail(`needs a key that encrypts the images; add key = "env:STORE_KEY" under [store]`)
	}
}

// OptionsOf returns the options of a host's store.
func OptionsOf(c *config.Config, version string, log *slog.Logger) Options {
	o := Options{Dir: filepath.Join(c.Data, "images"), Settings: *config.Own[Settings](c, key), Log: log}
	if !o.AcrossRestarts || o.Keep == 0 || c.Store.Key == "" {
		return o
	}
	// Builds from a clone may all have the same version.
	program, err := os.Executable()
	var file os.FileInfo
	if err == nil {
		file, err = os.Stat(program)
	}
	if err != nil {
		log.Warn("could not find the program's own file, so images do not outlast this process", logkey.Error, err)
		return o
	}
	o.Key, o.Program = []byte(c.Store.Key), fmt.Sprintln(version, program, file.Size(), file.ModTime().UnixNano())
	return o
}
