package engine_test

import (
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// checkInstances lets three instances make an id each, unless the clock is their prefix: that may stand still.
func checkInstances(t *testing.T, e *engine.Engine, name string, wasm []byte, cfg engine.Config, image, clock bool) {
	t.Helper()
	cfg.Recycle, cfg.Values = 1, map[string]string{"case": name}
	m := started(t, e, wasm, cfg)
	defer m.Close()
	if info := m.Info(); (info.Image != nil) != image {
		t.Errorf("%s: %s; want an image: %t", name, info.InstancesWhy, image)
	}
	if clock {
		return
	}
	ids := map[string]bool{}
	for range 3 {
		ids[resultOf(t, m, engine.Input{})] = true
	}
	if len(ids) != 3 {
		t.Errorf("%s, %s: three instances have made the ids %v", name, cfg.Instances, ids)
	}
}

func TestSharedInstancesRepeatNoID(t *testing.T) {
	t.Parallel()
	e := cachingEngine(t, engine.Options{})
	reuse, worker := engine.Config{Instances: engine.Reuse}, engine.Config{Instances: engine.Worker}
	type start struct {
		cfg          engine.Config
		code         string
		image, clock bool
	}
	allowing := func(site string) engine.Config {
		return engine.Config{Instances: engine.Reuse, RandomAtStart: []string{site}}
	}
	for _, c := range []start{
		{cfg: reuse, code: "random prefix"},
		{cfg: reuse, code: "time prefix", clock: true},
		{cfg: worker, code: "random prefix"},
		{cfg: allowing("unnamed"), code: "pcg", image: true},
		{cfg: allowing("unnamed"), code: "copies", image: true},
	} {
		checkInstances(t, e, c.code, drawer(t), c.cfg, c.image, c.clock)
	}
	for _, c := range []start{
		{cfg: reuse, code: "id = Math.random()"},
		{cfg: reuse, code: "id = Array.from({ length: 5000 }, Math.random)[0]"},
		{cfg: worker, code: "id = Math.random()"},
		{cfg: reuse, code: "id = Date.now()", clock: true},
		{cfg: reuse, code: "id = new (class extends Date {})().getTime()", clock: true},
		{cfg: reuse, code: "id = performance.timeOrigin", clock: true},
		{cfg: allowing("h.js:1"), code: "Date.now()", image: true},
		{cfg: reuse, code: "clearTimeout(setTimeout(() => {})); if (new Date(0).constructor !== Date) throw 0", image: true},
	} {
		script := "let id; " + c.code + ";\nexport default () => new Date() instanceof Date && (id ? ++id : Math.random());"
		checkInstances(t, e, c.code, sdk.JavaScript("h.js", []byte(script)), c.cfg, c.image, c.clock)
	}
	for _, c := range []start{
		{cfg: reuse, code: "id = random.randrange(1 << 50)"},
		{cfg: worker, code: "id = random.random()"},
		{cfg: reuse, code: "id = time.time()", clock: true},
		{cfg: reuse, code: "import datetime; id = datetime.datetime.now(tz=datetime.UTC)", clock: true},
		{cfg: reuse, code: "import logging; logging.warning(time.gmtime(0))", image: true},
	} {
		script := "import random, time\nid, r = 0, random.Random()\n" + c.code + "\ndef handle(m): return id or r.random()"
		wasm, err := pythonModule("h", []byte(script))
		if err != nil {
			t.Fatal(err)
		}
		checkInstances(t, e, c.code, wasm, c.cfg, c.image, c.clock)
	}
}
