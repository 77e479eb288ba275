package host

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
)

// Released hosts read these fields in the entries of the others.
func TestWhatAHostAnnounces(t *testing.T) {
	const text = "plugins = '.'\nbrokers.b.driver = 'memory'\nqueues.q.broker = 'b'\nstore = { broker = 'b', key = 'env:KEY', handlers = true }"
	shared := drivers.Kind{Name: "memory", Values: true, Open: memdriver.Kind.Open}
	key := func(string) (string, bool) { return strings.Repeat("k", 64), true }
	c := checktest.Must(config.Parse(filepath.Join(t.TempDir(), "config.toml"), []byte(text), key, []*drivers.Kind{&shared}))(t)
	h := checktest.Must(New(t.Context(), Options{Config: c, Logger: slog.New(slog.DiscardHandler)}))(t)
	defer func() { checktest.OK(t, "Close()", h.Close(t.Context())) }()

	var entry map[string]any
	checktest.OK(t, "Unmarshal()", json.Unmarshal(checktest.Must(json.Marshal(h.Features().Entry(peers.Brief(h.status.Status()))))(t), &entry))
	for name := range strings.FieldsSeq("address deploys differs handlers queues running silent started unready version") {
		if _, ok := entry[name]; !ok {
			t.Errorf("the entry lacks %s: %v", name, entry)
		}
	}
	for name, want := range map[string]any{"worker": h.name, "id": h.id, "cohorts": 1.0, "tells_cohorts": true, "results": 1.0} {
		checktest.Equal(t, "the field "+name, entry[name], want)
	}
}
