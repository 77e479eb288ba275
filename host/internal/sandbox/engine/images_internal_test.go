//go:build linux

package engine

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// tableModule fills 16 MiB while it starts: memory.fill in _initialize. Its handle returns 0.
const tableModule = "\x00asm\x01\x00\x00\x00" +
	"\x01\x08\x02\x60\x00\x00\x60\x00\x01\x7e" + // types
	"\x03\x03\x02\x00\x01" + // functions
	"\x05\x04\x01\x00\x81\x02" + // 257 pages
	"\x07\x21\x03\x06memory\x02\x00\x0b_initialize\x00\x00\x06handle\x00\x01" +
	"\x0a\x15\x02\x0e\x00\x41\x00\x41\x01\x41\x80\x80\x80\x08\xfc\x0b\x00\x0b\x04\x00\x42\x00\x0b"

// The limit is for the whole host, so each module's image counts for as long as the module is loaded.
func TestImagesCount(t *testing.T) {
	const table = 16 << 20
	var log bytes.Buffer
	e, err := New(Options{Memory: table, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	start := func() *Module {
		m, err := e.Load(t.Context(), []byte(tableModule), Config{Job: "table", StartTimeout: time.Minute})
		if err == nil {
			err = m.Start(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		if info := m.Info(); info.Image == nil {
			t.Fatalf("no image: %s", info.NoImage)
		}
		return m
	}
	modules := []*Module{start(), start(), start()}
	if !strings.Contains(log.String(), `images="48 MiB"`) {
		t.Errorf("the log, with three images of 16 MiB: %s", &log)
	}
	if r := modules[0].Run(&Call{}); r.End.Word() != "success" {
		t.Errorf("a single run must be possible: %+v", r.End)
	}
	for _, m := range modules {
		m.Close()
		<-m.pool.released
	}
	log.Reset()
	start()
	if !strings.Contains(log.String(), `images="16 MiB"`) {
		t.Errorf("the log, with only one image left: %s", &log)
	}
}
