package main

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
	"slices"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hint"
)

//go:embed templates
var templates embed.FS

func newNew(g *globals) *cobra.Command {
	var lang, dialect string
	c := &cobra.Command{
		Use: "new NAME --lang LANGUAGE", Short: "Create a project for a new handler", Args: cobra.ExactArgs(1),
		Long: "Create the directory NAME with a small handler, its SDK, a build script and sample messages. NAME is\n" +
			"also the name of the module and of its job.",
		Example: `  guesthand new resize --lang go
  guesthand new resize --lang rust --dialect command`,
		RunE: func(c *cobra.Command, args []string) error {
			p, err := newProject(args[0], lang, dialect)
			if err != nil {
				return err
			}
			if err := p.make(); err != nil {
				return err
			}
			return g.printProject(c.OutOrStdout(), p)
		},
	}
	c.Flags().StringVar(&lang, "lang", "", "the `language`: "+strings.Join(languageNames(), ", "))
	c.Flags().StringVar(&dialect, "dialect", string(engine.Native), "the `form` of the module: native, "+
		"or command for an ordinary program")
	return c
}

// project is the directory of a new handler.
type project struct {
	name    string
	lang    language
	dialect engine.Dialect
	files   map[string][]byte // by path, with slashes
}

func newProject(name, lang, dialect string) (*project, error) {
	if !config.ValidJob(name) {
		return nil, fail(exitUsage, "use a-z, 0-9, dot, _ and -, and begin with a letter or digit",
			fmt.Errorf("%q is not a valid name for a job", name))
	}
	i := slices.IndexFunc(languages, func(l language) bool { return l.name == lang })
	if i < 0 {
		return nil, unknownLanguage(lang)
	}
	p := &project{name: name, lang: languages[i], dialect: engine.Dialect(dialect)}
	if p.dialect == engine.Extism {
		return nil, fail(exitUsage, "use one of Extism's own kits; see docs/extism.md",
			errors.New("guesthand has no SDK for Extism plug-ins"))
	}
	if !slices.Contains([]engine.Dialect{engine.Native, engine.Command}, p.dialect) {
		return nil, fail(exitUsage, "use native or command", fmt.Errorf("unknown dialect %q", dialect))
	}
	if !slices.Contains(p.lang.dialects(), p.dialect) {
		return nil, fail(exitUsage, "leave --dialect out", fmt.Errorf("%s has no %s form", p.lang.title, dialect))
	}
	return p, p.fill()
}

func unknownLanguage(lang string) error {
	known := "one of " + strings.Join(languageNames(), ", ") +
		"; for other languages with a WASI compiler, see docs/handlers.md"
	switch near := config.Nearest(lang, languageNames()); {
	case lang == "":
		return fail(exitUsage, known, errors.New("--lang is missing"))
	case near != "":
		return fail(exitUsage, "did you mean "+near+"?", fmt.Errorf("unknown language %q", lang))
	}
	return fail(exitUsage, known, fmt.Errorf("unknown language %q", lang))
}

// fill creates the contents of the project's files.
func (p *project) fill() error {
	p.files = map[string][]byte{
		"payloads/hello.txt": []byte("Ada"),
		"payloads/busy.txt":  []byte("busy"),
		"payloads/empty.txt": {},
		"payloads/" + expectedFile: []byte(`{
  "hello.txt": {"outcome": "success", "result": "Hello, Ada!"},
  "busy.txt": {"outcome": "retry-after", "error": "the greeter is asleep"},
  "empty.txt": {"outcome": "permanent", "error": "no name"}
}
`),
		".gitignore": []byte(p.module() + "\n.env\n" + p.lang.ignore),
	}
	if p.lang.sdk != "" {
		sdk, err := guest.Files.ReadFile(p.lang.embedded)
		if err != nil {
			return err
		}
		p.files[p.lang.sdk] = sdk
	}
	if p.lang.name == "go" {
		if err := p.addGoSDK(); err != nil {
			return err
		}
	}
	if p.lang.name == "python" {
		if err := p.addPythonSDK(); err != nil {
			return err
		}
	}
	if err := p.render("templates/README.md.tmpl"); err != nil {
		return err
	}
	sources, err := fs.Glob(templates, path.Join("templates", p.lang.name, "*.tmpl"))
	if err != nil {
		return err
	}
	for _, source := range sources {
		if err := p.render(source); err != nil {
			return err
		}
	}
	return nil
}

func (p *project) render(source string) error {
	text, err := templates.ReadFile(source)
	if err != nil {
		return err
	}
	t, err := template.New(source).Delims("[[", "]]").Parse(string(text))
	if err != nil {
		return err
	}
	var b bytes.Buffer
	err = t.Execute(&b, map[string]any{"Name": p.name, "Command": p.dialect == engine.Command, "Title": p.lang.title, "Needs": p.lang.needs,
		"Source": p.lang.source, "SDK": p.lang.sdk, "SDKIs": p.lang.sdkIs})
	p.files[strings.TrimSuffix(path.Base(source), ".tmpl")] = b.Bytes()
	return err
}

func (p *project) module() string { return p.name + ".wasm" }

// make writes the project. It fails if the directory exists, so that it never overwrites files.
func (p *project) make() error {
	if err := os.Mkdir(p.name, 0o777); errors.Is(err, fs.ErrExist) {
		return fail(exitUsage, "choose another name, or change to another directory",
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
		if err := os.WriteFile(name, p.files[file], mode); err != nil {
			return err
		}
	}
	return nil
}

func (p *project) list() []string { return slices.Sorted(maps.Keys(p.files)) }

func (p *project) next() []string {
	command, build := hint.Quote(commandFrom(p.name)), "./build.sh"
	if slices.Contains([]string{"javascript", "typescript", "python"}, p.lang.name) && command != "guesthand" {
		build = "GUESTHAND=" + command + " " + build // build.sh needs it as the compiler
	}
	return []string{
		hint.Command("cd", p.name).String(),
		build,
		hint.Command(command+" test", p.module()).String(),
		hint.Command(command+" deploy", p.module()).String(),
	}
}

// commandFrom returns what to type in dir to run this program: its name if it is in the PATH, otherwise its
// path.
func commandFrom(dir string) string {
	const name = "guesthand"
	if _, err := exec.LookPath(name); err == nil {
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

// madeProject is what new --json prints.
type madeProject struct {
	Name    string   `json:"name"`
	Lang    string   `json:"lang"`
	Dialect string   `json:"dialect"`
	Module  string   `json:"module"`
	Files   []string `json:"files"`
	Needs   string   `json:"needs"`
	Next    []string `json:"next"`
}

func (g *globals) printProject(w io.Writer, p *project) error {
	if g.json {
		return jsonLine(w, madeProject{p.name, p.lang.name, string(p.dialect), p.module(), p.list(), p.lang.needs, p.next()})
	}
	fmt.Fprintf(w, "created %s: %s\n\nYou need %s. Next, run:\n", p.name, strings.Join(p.list(), ", "), p.lang.needs)
	for _, line := range p.next() {
		fmt.Fprintf(w, "  %s\n", line)
	}
	return nil
}
