package scaffold

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// example is a project that shows more than the default project, the greeter. An example's files are in
// templates/examples/NAME: the files in the folder all, and those in the language's folder. They replace the greeter's files
// of the same names.
type example struct {
	languages map[string]variant
	before    string   // what the user must do before running the printed commands
	prepare   []string // the arguments of guesthand commands that come before the build
}

// variant is an example in one language.
type variant struct {
	library string
	needs   string // the tools that the build needs
}

// examples are the values of --example.
var examples = map[string]example{
	"database": {
		before: "Put your database's URL into config.toml, and make the tables of schema.sql there.\n" +
			"For deploy, start a host with `guesthand run` in another terminal.",
		prepare: []string{"migrate"},
		languages: map[string]variant{
			"go":         {library: "pgx", needs: "Go 1.27 or later"},
			"python":     {library: "Django's ORM", needs: "guesthand and pip"},
			"rust":       {library: "the crate postgres", needs: "a current Rust with its target for WASI 0.2: `rustup target add wasm32-wasip2`"},
			"typescript": {library: "drizzle", needs: "npm"},
		},
	},
}

func exampleNames() string { return strings.Join(slices.Sorted(maps.Keys(examples)), ", ") }

// useExample makes the project the named example instead of the greeter.
func (p *Project) useExample(name string) error {
	e, ok := examples[name]
	if !ok {
		return cli.Fail(cli.ExitUsage, "one of "+exampleNames(), fmt.Errorf("unknown example %q", name))
	}
	v, ok := e.languages[p.lang.Name]
	if !ok {
		return cli.Fail(cli.ExitUsage, "use --lang with one of "+strings.Join(slices.Sorted(maps.Keys(e.languages)), ", "),
			fmt.Errorf("there is no example %s in %s", name, p.lang.Title))
	}
	if p.dialect != engine.Native {
		return cli.Fail(cli.ExitUsage, "leave --dialect out", fmt.Errorf("the example %s has no %s form", name, p.dialect))
	}
	p.example = e
	p.library = v.library
	p.lang.Needs = v.needs
	maps.DeleteFunc(p.Files, func(file string, _ []byte) bool { return testsGreeter(file) })
	p.Files[".gitignore"] = append(p.Files[".gitignore"], "data/\n"...)
	for _, folder := range []string{"all", p.lang.Name} {
		if err := p.renderAll(path.Join("templates/examples", name, folder)); err != nil {
			return err
		}
	}
	return nil
}

// testsGreeter reports whether a file is a sample message or a test of the greeter.
func testsGreeter(file string) bool {
	return path.Dir(file) == "payloads" || slices.Contains([]string{"main_test.go", "test_handler.py", "handler.test.ts", "handler.test.js"}, file)
}

// renderAll renders the templates in a folder and below it.
func (p *Project) renderAll(folder string) error {
	return fs.WalkDir(templates, folder, func(source string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return p.render(folder, strings.TrimPrefix(source, folder+"/"))
	})
}
