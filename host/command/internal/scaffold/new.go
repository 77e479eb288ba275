// Package scaffold is the command new, with the templates of its projects.
package scaffold

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/command/internal/author"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/build/golang"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

//go:embed all:templates
var templates embed.FS

// noNetwork is the file that the test kits look for in the working directory and above it.
const noNetwork = ".guesthand-no-network"

// NewCommand returns the command `new`.
func NewCommand(g *cli.Globals) *cobra.Command {
	var lang, dialect, example string
	c := &cobra.Command{
		Use: "new NAME --lang LANGUAGE", Short: "Create a project for a new handler", Args: cobra.ExactArgs(1),
		Long: "Create the directory NAME with a small handler, its SDK, a build script and sample messages. NAME is\n" +
			"also the name of the module and of its job.",
		Example: `  guesthand new resize --lang go
  guesthand new resize --lang rust --dialect command
  guesthand new order --lang go --example database`,
		RunE: func(c *cobra.Command, args []string) error {
			p, err := NewProject(args[0], lang, dialect)
			if err == nil && example != "" {
				err = p.useExample(example)
			}
			if err != nil {
				return err
			}
			if err := p.make(); err != nil {
				return err
			}
			return printProject(g, c.OutOrStdout(), p)
		},
	}
	c.Flags().StringVar(&lang, "lang", "", "the `language`: "+strings.Join(languageNames(), ", "))
	c.Flags().StringVar(&dialect, "dialect", string(engine.Native), "the `form` of the module: native, "+
		"or command for an ordinary program")
	c.Flags().StringVar(&example, "example", "", "start from the example with this `name`: "+exampleNames())
	return c
}

// Project is the directory of a new handler.
type Project struct {
	name    string
	lang    Language
	dialect engine.Dialect
	example example           // the zero value for the greeter
	library string            // the library that the example demonstrates
	Files   map[string][]byte // the contents of the files, by their paths with slashes
}

// NewProject returns the files of a project, without writing them.
func NewProject(name, lang, dialect string) (*Project, error) {
	if !config.ValidJob(name) {
		return nil, cli.Fail(cli.ExitUsage, "use a-z, 0-9, dot, _ and -, and begin with a letter or digit",
			fmt.Errorf("%q is not a valid name for a job", name))
	}
	i := slices.IndexFunc(Languages, func(l Language) bool { return l.Name == lang })
	if i < 0 {
		return nil, unknownLanguage(lang)
	}
	p := &Project{name: name, lang: Languages[i], dialect: engine.Dialect(dialect)}
	if p.dialect == engine.Extism {
		return nil, cli.Fail(cli.ExitUsage, "use one of Extism's own kits; see docs/languages/extism.md",
			errors.New("guesthand has no SDK for Extism plug-ins"))
	}
	if !slices.Contains([]engine.Dialect{engine.Native, engine.Command}, p.dialect) {
		return nil, cli.Fail(cli.ExitUsage, "use native or command", fmt.Errorf("unknown dialect %q", dialect))
	}
	if !slices.Contains(p.lang.Dialects(), p.dialect) {
		return nil, cli.Fail(cli.ExitUsage, "leave --dialect out", fmt.Errorf("%s has no %s form", p.lang.Title, dialect))
	}
	return p, p.fill()
}

func unknownLanguage(lang string) error {
	known := "one of " + strings.Join(languageNames(), ", ") +
		"; for other languages with a WASI compiler, see docs/languages/others.md"
	near := config.Nearest(lang, languageNames())
	switch {
	case lang == "":
		return cli.Fail(cli.ExitUsage, known, errors.New("--lang is missing"))
	case near != "":
		return cli.Fail(cli.ExitUsage, "did you mean "+near+"?", fmt.Errorf("unknown language %q", lang))
	}
	return cli.Fail(cli.ExitUsage, known, fmt.Errorf("unknown language %q", lang))
}

// fill creates the contents of the project's files.
func (p *Project) fill() error {
	p.Files = map[string][]byte{
		"payloads/hello.txt": []byte("Ada"),
		"payloads/busy.txt":  []byte("busy"),
		"payloads/empty.txt": {},
		"payloads/" + author.ExpectedFile: []byte(`{
  "hello.txt": {"outcome": "success", "result": "Hello, Ada!"},
  "busy.txt": {"outcome": "retry-after", "error": "the greeter is asleep"},
  "empty.txt": {"outcome": "permanent", "error": "no name"}
}
`),
		".gitignore": []byte(p.module() + "\n.env\n" + p.lang.ignore),
		".gitattributes": []byte("# Git for Windows would change line ends, and with them the module and the sample messages.\n" +
			"* text=auto eol=lf\npayloads/** -text\n"),
	}
	if err := p.addSchema(); err != nil {
		return err
	}
	if p.lang.sdk != "" {
		sdk, err := guest.Files.ReadFile(p.lang.embedded)
		if err != nil {
			return err
		}
		p.Files[p.lang.sdk] = sdk
	}
	if k, ok := kits[p.lang.Name]; ok {
		p.Files[noNetwork] = []byte("Because of this file, the test kit refuses a unit test's HTTP requests that go neither to a mock nor to loopback.\n")
		if err := k.add(p); err != nil {
			return err
		}
	}
	if err := p.render("templates", "README.md.tmpl"); err != nil {
		return err
	}
	return p.renderAll(path.Join("templates", p.lang.Name))
}

// addSchema points editors to the schema of the project's sidecar. It creates no sidecar, because a deploy would replace the host's
// sidecar with the empty one.
func (p *Project) addSchema() error {
	schema, err := config.SidecarSchema()
	if err != nil {
		return err
	}
	p.Files["sidecar.schema.json"] = schema
	p.Files[".taplo.toml"] = fmt.Appendf(nil, "# Lets editors complete and check the settings in the module's sidecar.\n"+
		"[[rule]]\ninclude = [%q]\nschema = { path = \"sidecar.schema.json\" }\n", p.name+".toml")
	return nil
}

// render creates one file of the project from the template that has the same path below the given folder.
func (p *Project) render(folder, file string) error {
	source := path.Join(folder, file)
	text, err := templates.ReadFile(source)
	if err != nil {
		return err
	}
	t, err := template.New(source).Delims("[[", "]]").Parse(string(text))
	if err != nil {
		return err
	}
	var b bytes.Buffer
	err = t.Execute(&b, map[string]any{"Name": p.name, "Command": p.dialect == engine.Command, "Title": p.lang.Title, "Needs": p.lang.Needs,
		"Source": p.lang.Source, "SDK": p.lang.sdk, "SDKIs": p.lang.sdkIs, "Library": p.library})
	p.Files[strings.TrimSuffix(file, ".tmpl")] = b.Bytes()
	return err
}

func (p *Project) module() string { return p.name + ".wasm" }

// make writes the project. It fails if the directory exists, so that it never overwrites files.
func (p *Project) make() error {
	if err := os.Mkdir(p.name, 0o777); errors.Is(err, fs.ErrExist) {
		return cli.Fail(cli.ExitUsage, "choose another name, or change to another directory",
			fmt.Errorf("%s already exists", p.name))
	} else if err != nil {
		return err
	}
	for _, file := range p.list() {
		name := filepath.Join(p.name, filepath.FromSlash(file))
		if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
			return err
		}
		mode := fs.FileMode(0o666)
		if path.Ext(file) == ".sh" {
			mode = 0o777
		}
		if err := os.WriteFile(name, p.Files[file], mode); err != nil {
			return err
		}
	}
	return nil
}

func (p *Project) list() []string { return slices.Sorted(maps.Keys(p.Files)) }

// shortList names the kit's folder in place of its many files.
func (p *Project) shortList() []string {
	files := p.list()
	for i, file := range files {
		if strings.HasPrefix(file, golang.SDKFolder+"/") {
			files[i] = golang.SDKFolder + "/"
		}
	}
	return slices.Compact(files)
}

func (p *Project) next() []string {
	command := hint.UsersShell().Program(commandFrom(p.name))
	build := "./build.sh"
	switch {
	case runtime.GOOS == "windows":
		build = command + " build ."
	case slices.Contains([]string{"javascript", "typescript", "python"}, p.lang.Name) && command != "guesthand":
		build = "GUESTHAND=" + command + " " + build // build.sh runs this program to build the script
	}
	steps := []string{hint.Command("cd", p.name).String()}
	for _, arguments := range p.example.prepare {
		steps = append(steps, command+" "+arguments)
	}
	return append(steps,
		build,
		hint.Command(command+" test", p.module()).String(),
		hint.Command(command+" deploy", p.module()).String(),
	)
}

// commandFrom returns what the user must type in dir to run this program: the program's name if it is in the PATH, and
// otherwise the program's path.
func commandFrom(dir string) string {
	const name = "guesthand"
	if _, err := exec.LookPath(name); err == nil { // Windows also finds it in this folder, but reports that as an error
		return name
	}
	file, err := os.Executable()
	if err != nil {
		return name
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return file
	}
	if near, err := filepath.Rel(dir, file); err == nil && len(near) < len(file) {
		return near
	}
	return file
}

// MadeProject is what new --json prints.
type MadeProject struct {
	Name    string   `json:"name"`
	Lang    string   `json:"lang"`
	Dialect string   `json:"dialect"`
	Module  string   `json:"module"`
	Files   []string `json:"files"`
	Needs   string   `json:"needs"`
	Next    []string `json:"next"`
}

func printProject(g *cli.Globals, w io.Writer, p *Project) error {
	if g.JSON {
		return cli.JSONLine(w, MadeProject{p.name, p.lang.Name, string(p.dialect), p.module(), p.list(), p.lang.Needs, p.next()})
	}
	fmt.Fprintf(w, "created %s: %s\n\n", p.name, strings.Join(p.shortList(), ", "))
	if p.example.before != "" {
		fmt.Fprintln(w, p.example.before)
	}
	fmt.Fprintf(w, "You need %s. Next, run:\n", p.lang.Needs)
	for _, line := range p.next() {
		fmt.Fprintf(w, "  %s\n", line)
	}
	return nil
}
