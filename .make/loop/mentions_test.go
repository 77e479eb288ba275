package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestMentions(t *testing.T) {
	const prose, tests = "README.md docs/brokers/nats.md docs/tutorial.md", "b/b_test.go c/c_test.go"
	p := project{T: t}
	t.Chdir(t.TempDir())
	files := map[string]string{
		"a/a_test.go":      "",
		"outertest/a.go":   `package outertest; import _ "m/inner"`,
		"inner/a.go":       `package inner; const page = "tutorial.md"`,
		"product/a.go":     `package product; const hint = "see docs/tutorial.md"`,
		".make/release":    "# docs/tutorial.md\n.make/pack\n",
		".make/pack":       "cp README.md b/b_test.go $1\n",
		"inner/in_test.go": `package inner; const page = "README.md"`,
	}
	for file, text := range files {
		p.write(file, text)
	}
	packages := []*goPackage{
		{ImportPath: "m/a", folder: "a"}, {ImportPath: "m/outertest", folder: "outertest"},
		{ImportPath: "m/inner", folder: "inner", Imports: []string{"testing"}}, {ImportPath: "m/product", folder: "product"},
	}
	for _, tt := range []struct{ code, prepare, want string }{
		{code: `// docs/tutorial.md`},
		{code: `var _ = read("../docs/brokers/nats.md")`, want: "docs/brokers/nats.md"},
		{code: `var _ = filepath.Join(root, "docs", "brokers", name)`, want: "docs/brokers/nats.md"},
		{code: `var _ = filepath.Join(root, "docs", "screenshots")`},
		{code: `var _ = []string{"docs", "abi"}`, want: "docs/brokers/nats.md docs/tutorial.md"},
		{code: `var _ = name + ".md"`, want: prose},
		{code: `var _ = fmt.Sprintf("%s.md", name)`, want: prose},
		{code: `var _ = glob("../*.md")`, want: prose},
		{code: `var _ = glob("../*/*.go")`, want: tests},
		{code: `var _ = exec.Command("go", "vet", "../...")`, want: tests},
		{code: `var _ = exec.Command("go", append([]string{"test"}, more...)...)`, want: tests},
		{code: `var _ = exec.Command("go", "build")`},
		{code: `var _ = filepath.WalkDir(root, endsWith(".go"))`, want: tests},
		{code: `var _ = exec.Command("git", "grep", word)`, want: prose + " " + tests},
		{code: `var _ = shell("cd new && go test")`}, // harmless
		{code: `import _ "m/outertest"`, want: "docs/tutorial.md"},
		{code: `import _ "m/product"`},
		{code: `var _ = filepath.Join(root, ".make", "release")`, want: "README.md b/b_test.go"},
		{prepare: ".make/pack now", want: "README.md b/b_test.go"},
	} {
		p.write("a/a_test.go", "package a\n"+tt.code)
		s := newSearch(slices.Collect(maps.Keys(files)), packages, map[string][]string{"a/a_test.go": {"cd new && go test"}})
		named, err := s.mentionsOf(&part{Prepare: tt.prepare}, packages[0])
		p.must(err)
		got := slices.DeleteFunc(strings.Fields(prose+" "+tests), func(file string) bool { return !named.cover(file) })
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s%s names %q, want %q", tt.code, tt.prepare, got, tt.want)
		}
	}
}
