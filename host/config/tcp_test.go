package config_test

import (
	"strings"
	"testing"
)

func TestTCPMistakes(t *testing.T) {
	const allow = "tcp.allow = ['cache.test:6379']\n"
	for text, want := range map[string]string{
		allow + "tcp.timeout = 'none'":              "",
		allow + "durable = true":                    "cannot resume an open connection",
		allow + "tcp.roots = 'absent.pem'":          "absent.pem: no such file",
		allow + "tcp.roots = 'config.toml'":         "has no certificates",
		allow + "tcp.unverified = ['other.test:1']": "other.test:1 is not in allow",
		allow + "tcp.allow_private = ['office']":    "is not a network",
		"tcp = true":                                "lists no server",
		"tcp.allow = ['cache.test']":                "is not a host with a port",
		"tcp.allow = ['smtp://mail.test']":          "is not a host with a port",
		"tcp.allow = ['cache.test:0']":              "ports go from 1 to 65535",
		"tcp.allow = ['*:25']":                      "would allow every host",
		"tcp.allow = ['127.0.0.1:25']":              "is loopback and not in tcp.allow_private",
	} {
		_, said := loadFiles(t, "config.toml", quiet+"[handlers.a]\n"+text)
		if !strings.Contains(said, want) || want == "" && said != "" {
			t.Errorf("%s: %s, want %s", text, said, want)
		}
	}
}
