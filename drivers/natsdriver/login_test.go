package natsdriver_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func urlWith(s *natstest.Server, login string) string {
	return strings.Replace(s.URL, "//", "//"+login+"@", 1)
}

func TestLoginChanges(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		server   string // with WORD for the secret
		settings func(s *natstest.Server, word string) drivers.Settings
	}{
		"user and password": {"user: WORD, password: WORD", func(s *natstest.Server, word string) drivers.Settings {
			return drivers.Settings{"url": s.URL, "user": word, "password": word}
		}},
		"password in the urls": {"user: app, password: WORD", func(s *natstest.Server, word string) drivers.Settings {
			url := urlWith(s, "app:"+word)
			return drivers.Settings{"url": url + ", " + url, "user": "unused", "password": "unused"}
		}},
		"token": {"token: WORD", func(s *natstest.Server, word string) drivers.Settings {
			return drivers.Settings{"url": urlWith(s, word)}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			allow := func(word string) {
				text := "authorization { timeout: 30, " + strings.ReplaceAll(tt.server, "WORD", word) + " }\n"
				if err := os.WriteFile(filepath.Join(dir, "login.conf"), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			allow("first")
			s := natstest.StartWith(t, natstest.Options{Config: "include ../" + filepath.Base(dir) + "/login.conf"})
			queuetest.Rotation{Kind: &natsdriver.Kind, Old: tt.settings(s, "first"), New: tt.settings(s, "second"),
				Change: func() { allow("second"); s.Restart() }, Refusal: "uthorization"}.Run(t)
		})
	}
}

// If the servers have different logins, each keeps its own.
func TestLoginForEachServer(t *testing.T) {
	t.Parallel()
	s := natstest.StartWith(t, natstest.Options{Config: "authorization { timeout: 30, token: right }"})
	closeAll(t, open(t, s, natsdriver.Options{URL: "nats://other@127.0.0.1:1," + urlWith(s, "right")}))
}
