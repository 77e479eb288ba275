package images_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/images"
)

func TestSettings(t *testing.T) {
	const key = "store.key = 'env:KEY'\n"
	parse := func(text string) (*config.Config, error) {
		env := func(string) (string, bool) { return "sixteen or more characters", true }
		text += "\nbrokers.b.driver = 'memory'\nqueues.q.broker = 'b'"
		return config.Parse("config.toml", []byte(text), env, []*drivers.Kind{&memdriver.Kind}, images.Table)
	}
	for text, want := range map[string]struct {
		images.Settings
		lasting bool
	}{
		key: {images.Settings{Max: 8 << 30, Keep: 7 * 24 * time.Hour}, false},
		key + "images = { max = '2MiB', keep = '1h', across_restarts = true }": {images.Settings{Max: 2 << 20, Keep: time.Hour, AcrossRestarts: true}, true},
		key + "images = { keep = 'off', across_restarts = true }":              {images.Settings{Max: 8 << 30, AcrossRestarts: true}, false},
	} {
		c, err := parse(text)
		if err != nil {
			t.Fatal(err)
		}
		o := images.OptionsOf(c, "v1", slog.New(slog.DiscardHandler))
		if o.Settings != want.Settings || (len(o.Key) > 0) != want.lasting || strings.HasPrefix(o.Program, "v1 ") != want.lasting {
			t.Errorf("%s gave %+v for the program %q, want %+v", text, o.Settings, o.Program, want)
		}
	}
	if _, err := parse("images.across_restarts = true"); err == nil || !strings.Contains(err.Error(), "needs a key") {
		t.Errorf("across_restarts without a key gave %v", err)
	}
}
