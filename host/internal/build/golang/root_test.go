//go:build unix

package golang

import (
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestRootConfinesGo(t *testing.T) {
	const (
		mod    = "module handler\ngo 1.24\n"
		needs  = mod + "require example.com/lib v1.0.0\n"
		handle = "\nfunc main() {}\n\n//go:wasmexport handle\nfunc handle() int32 { println(text); return 0 }\n"
	)
	w := newWorkshop(t)
	around := tree{
		"up/main.go": "package main\nimport \"example.com/lib\"\nvar text = lib.Text" + handle,
		"lib/go.mod": "module example.com/lib\n", "lib/lib.go": "package lib\nvar Text = \"" + buildtest.Leak + "\"",
	}
	inside := func(folder string) tree { return tree{folder + "/lib.go": "package lib\nvar Text = \"from-inside\""} }
	for name, c := range map[string]struct {
		boundsCase
		more tree
	}{
		"a module above": {boundsCase{tree{"go.mod": mod}, "not a package of a Go module inside --root", "", true}, nil},
		"a replacement":  {boundsCase{tree{"up/go.mod": needs + "replace example.com/lib => $TOP/lib"}, "outside --root", "", true}, nil},
		"a workspace":    {boundsCase{tree{"up/go.mod": mod, "up/go.work": "go 1.24\nuse .\nuse $TOP/lib"}, "outside --root", "", true}, nil},
		"a download":     {boundsCase{tree{"up/go.mod": needs}, "run go mod vendor", "", true}, nil},
		"a toolchain":    {boundsCase{tree{"up/go.mod": "module handler\ngo 1.999"}, "GOTOOLCHAIN=local", "", true}, nil},
		"assembly": {boundsCase{tree{"up/go.mod": mod, "up/main.go": "package main\nvar text string" + handle, "up/a.s": `#include "$TOP/.env"` + "\n"},
			"assembly with an #include", "", true}, nil},
		"a replacement inside": {boundsCase{tree{"up/go.mod": needs + "replace example.com/lib => ./lib", "up/lib/go.mod": "module example.com/lib\n"},
			"", "from-inside", false}, inside("up/lib")},
		"vendor": {boundsCase{tree{"up/go.mod": needs, "up/vendor/modules.txt": "# example.com/lib v1.0.0\n## explicit\nexample.com/lib\n"},
			"", "from-inside", false}, inside("up/vendor/example.com/lib")},
	} {
		t.Run(name, func(t *testing.T) {
			top := buildtest.Plant(t, buildtest.Secrets, around, c.Files, c.more)
			c.check(t, w, build.Request{File: filepath.Join(top, "up/main.go"), Root: filepath.Join(top, "up")})
		})
	}
}

// boundsCase is buildtest.BoundsCase, for tables without the names of fields.
type boundsCase buildtest.BoundsCase

func (c boundsCase) check(t *testing.T, w *buildtest.Workshop, r build.Request) {
	t.Helper()
	buildtest.BoundsCase(c).Check(t, w, r)
}
