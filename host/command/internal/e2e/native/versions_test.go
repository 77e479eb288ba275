package native_test

import (
	"archive/zip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// install imitates pip. metadata is the version, and more lines. module is one in machine code, or "".
func install(s *sitetest.Site, name, metadata, module string) {
	s.Shell("mkdir -p packages/" + name + " packages/" + name + "-1.dist-info")
	s.Write("packages/"+name+"-1.dist-info/METADATA", "Name: "+name+"\nVersion: "+metadata+"\n")
	s.Write("packages/"+name+"-1.dist-info/top_level.txt", name)
	s.Write("packages/"+name+"/__init__.py", "")
	if module != "" {
		s.Write("packages/"+name+"/__init__.py", "from . import "+module)
		s.Write("packages/"+name+"/"+module+".abi3.so", "\x7fELF")
	}
}

// A version that is too new is refused, but stops only a handler that needs it.
func TestNewerVersion(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.h]\n"+patient)
	install(s, "orjson", "99.0", "orjson")
	s.Write("h.py", "import orjson\norjson.dumps(1)")
	s.Says("build h.py", sitetest.ExitNotFine, "orjson.dumps is not available: orjson 99.0 cannot run in a handler", "that is older", "orjson==3.")
	s.Write("h.py", "try: import orjson\nexcept ImportError: pass\ndef handle(m): pass")
	s.Says("build h.py", 0, "orjson 99.0 cannot run in a handler")
}

// pydantic 2 is replaced together with its core. pydantic 1 stays, also beside a core.
func TestCompanion(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	for _, name := range []string{"annotated_types", "typing_extensions", "typing_inspection"} {
		install(s, name, "99", "")
	}
	install(s, "pydantic_core", "2.50.0", "_pydantic_core")
	s.Write("h.py", "import pydantic")
	for metadata, replaced := range map[string]bool{"2.14.0\nRequires-Dist: pydantic-core==2.50.0": true, "1.10": false} {
		install(s, "pydantic", metadata, "")
		_, stderr, status := s.Do("build", "h.py", "--no-start")
		for _, text := range []string{"pydantic 2.14.4 instead of", "pydantic-core 2.50.5 instead of"} {
			if status != 0 || strings.Contains(stderr, text) != replaced {
				t.Errorf("with pydantic %q: status %d, %s\nwant %q: %t", metadata, status, stderr, text, replaced)
			}
		}
	}
}

// A library for WebAssembly among the author's packages comes before ours, whatever its version.
func TestAuthorsLibrary(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.h]\n"+patient)
	wheel, err := zip.OpenReader(filepath.Join(hosttest.Root(), "abi/guest/python/native/orjson/orjson-3.13.0.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer wheel.Close()
	if err := os.CopyFS(filepath.Join(s.Dir, "packages"), wheel); err != nil {
		t.Fatal(err)
	}
	install(s, "orjson", "99.0", "orjson")
	s.Write("h.py", "from orjson import orjson\ndef handle(m): return orjson.dumps([6 * 7])")
	s.Must("build", "h.py")
	s.Says("invoke h.wasm", 0, "[42]")
	s.Write("packages/orjson/orjson.cpython-313-wasm32-wasi.so", "damaged")
	if _, stderr, status := s.Do("build", "h.py"); status == 0 || !strings.Contains(stderr, "link orjson.orjson: it is not a module") {
		t.Errorf("build with a damaged library: status %d, %s", status, stderr)
	}
}
