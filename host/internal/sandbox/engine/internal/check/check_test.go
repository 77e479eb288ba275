package check

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestRecalledModuleIsNotParsed(t *testing.T) {
	m := &Module{Core: []byte("parsing this would fail")}
	m.Recall(Reading{CallsHost: []bool{false, true}, Outline: rewrite.Outline{
		Imports: []rewrite.Import{{Module: ExtismModule, Name: "alloc"}},
		Exports: []rewrite.Export{{Name: "helper", Type: returnsI32}, {Name: "greet", Type: returnsI32}},
	}})
	if err := m.Read(); err != nil || m.Dialect != Extism {
		t.Fatalf("Read() = %v with the dialect %q, want an Extism plug-in", err, m.Dialect)
	}
	if entry, err := chooseEntry(m, ""); entry != "greet" || err != nil {
		t.Errorf("chooseEntry() = %q, %v; want greet", entry, err)
	}
}
