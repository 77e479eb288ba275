package redisdriver_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

const userApp = "user app on >first ~* &* +@all"

func TestLoginChanges(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]func(url, word string) drivers.Settings{
		"password": func(url, word string) drivers.Settings {
			return drivers.Settings{"url": url, "user": "app", "password": word}
		},
		"url": func(url, word string) drivers.Settings {
			return drivers.Settings{"url": strings.Replace(url, "//", "//app:"+word+"@", 1)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t, userApp)
			c := client(t, s)
			queuetest.Rotation{Kind: &redisdriver.Kind, Old: settings(s.URL, "first"), New: settings(s.URL, "second"), Change: func() {
				raw(t, c, "acl", "setuser", "app", "resetpass", ">second")
				raw(t, c, "client", "kill", "user", "app")
			}, Listens: func() bool {
				return strings.Contains(fmt.Sprint(raw(t, c, "pubsub", "channels")), ":wake")
			}, Refusal: "WRONGPASS"}.Run(t)
		})
	}
}

func TestSentinelLoginChanges(t *testing.T) {
	t.Parallel()
	sentinel := redistest.Start(t).Sentinel(t, userApp)
	settings := func(word string) *drivers.Settings {
		return &drivers.Settings{"url": "redis://" + redistest.GroupName, "sentinels": []string{sentinel.Addr}, "copies": 1,
			"sentinel_user": "app", "sentinel_password": word}
	}
	var source queuetest.Source
	source.Store(settings("first"))
	d, err := redisdriver.Kind.Open(t.Context(), source.Current(), drivers.OpenOptions{Source: &source})
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, d)
	c := client(t, sentinel)
	raw(t, c, "acl", "setuser", "app", "resetpass", ">second")
	raw(t, c, "client", "kill", "user", "app")
	source.Store(settings("second"))
	eventually(t, "a new connection", func() bool { return strings.Contains(fmt.Sprint(raw(t, c, "client", "list")), "user=app") })
}

// The server and the host use the same certificate, which is its own authority.
func TestCertificatesChange(t *testing.T) {
	t.Parallel()
	cert, key := servertest.Certificate(t)
	port := servertest.FreePort(t)
	s := redistest.Start(t, fmt.Sprintf("tls-port %d", port), "tls-cert-file "+cert, "tls-key-file "+key, "tls-ca-cert-file "+cert)
	settings := drivers.Settings{"url": fmt.Sprintf("rediss://127.0.0.1:%d", port), "ca": cert, "cert": cert, "key": key}
	if key, err := redisdriver.Kind.Check(settings); err != nil {
		t.Fatalf("Check() = %s: %v", key, err)
	}
	d, err := redisdriver.Kind.Open(t.Context(), settings, drivers.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, d)
	c := client(t, s)
	newCert, newKey := servertest.Certificate(t)
	raw(t, c, "config", "set", "tls-cert-file", newCert, "tls-key-file", newKey, "tls-ca-cert-file", newCert)
	raw(t, c, "client", "kill", "type", "normal")
	for _, step := range []struct{ refusal, from, to string }{{"unknown authority", newCert, cert}, {"does not match", newKey, key}} {
		eventually(t, step.refusal, func() bool { return strings.Contains(fmt.Sprint(d.Ping(t.Context())), step.refusal) })
		if err := os.Rename(step.from, step.to); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "a new connection", func() bool { return d.Ping(t.Context()) == nil })

	settings["url"] = s.URL
	if _, err := redisdriver.Kind.Check(settings); !strings.Contains(fmt.Sprint(err), "rediss://") {
		t.Errorf("Check() without TLS = %v, want the remedy rediss://", err)
	}
}
