package profile

import (
	"slices"
	"testing"
)

func TestPackages(t *testing.T) {
	for file, want := range map[string]string{
		"src/orders.ts": "", "../shared/mail.js": "", "shop/tasks.py": "",
		"../node_modules/zod/v4/core.js":                  "zod",
		"node_modules/.pnpm/x/node_modules/@aws/s3/a.mjs": "@aws/s3",
		"/django/db/utils.py":                             "django",
		"/peewee.py":                                      "peewee",
		"<frozen importlib._bootstrap>":                   "importlib",
		"<input>":                                         "(generated code)",
	} {
		if got := packageOf(file); got != want {
			t.Errorf("packageOf(%q) = %q, want %q", file, got, want)
		}
	}
	for function, want := range map[string]string{
		"main.(*shop).total": "main", "memeqbody": "runtime", "gopkg.in/yaml%2ev3.Marshal": "gopkg.in/yaml.v3",
		"slices.Sort[example.com/shop.Item]": "slices",
	} {
		if got := goPackage(function); got != want {
			t.Errorf("goPackage(%q) = %q, want %q", function, got, want)
		}
	}
}

func TestStackThatWasCutOff(t *testing.T) {
	got := parseStack("map\n\tjob.js\t3\t5\nouter\tjob.js\t1")
	want := []Frame{{Function: "map"}, {Function: "(anonymous)", File: "job.js", First: 3, Line: 5, Own: true}}
	if !slices.Equal(got, want) {
		t.Errorf("parseStack() = %+v, want %+v", got, want)
	}
}

// A guest can write anything into its table and its stack.
func FuzzGoStack(f *testing.F) {
	f.Add([]byte{}, uint64(1<<63))
	f.Add(slices.Repeat([]byte{0xff}, 200), uint64(8))
	f.Add(append([]byte{9}, make([]byte, 200)...), uint64(0))
	f.Fuzz(func(t *testing.T, rest []byte, sp uint64) {
		memory := append([]byte(goTableMagic), rest...)
		if n := len(findGoTable(memory).stack(memory, sp, []int{0, 7})); n < 1 || n > 1+maxGoFrames {
			t.Errorf("stack() has %d frames", n)
		}
	})
}
