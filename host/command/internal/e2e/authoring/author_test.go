package authoring_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/scaffold"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// sampleSource returns the handler of a new project.
func sampleSource(t testing.TB, l scaffold.Language) string {
	p, err := scaffold.NewProject("hello", l.Name, string(engine.Native))
	if err != nil {
		t.Fatal(err)
	}
	return string(p.Files[l.Source])
}

// tryCrash makes the project's handler crash on an empty name. The list of dead letters must show file and line.
func tryCrash(s *sitetest.Site, l scaffold.Language, env []string) {
	crash, ok := map[string]string{
		"go":             `m.Payload()[0] = 1`,
		"rust":           `m.payload()[0] = 1;`,
		"c":              `assert(*name);`,
		"assemblyscript": `assert(name.length, "no name");`,
		"javascript":     `name[0].trim();`,
		"typescript":     `name[0].trim();`,
		"python":         `        name[0]`,
	}[l.Name]
	if !ok {
		return // the module has no lines
	}
	source := sampleSource(s.T, l)
	if l.Name == "c" {
		source = "#include <assert.h>\n" + source
	}
	at := regexp.MustCompile(`.*"no name".*`).FindStringIndex(source)
	s.Write("hello/"+l.Source, source[:at[0]]+crash+source[at[1]:])
	out := s.Shell(`cd hello; ./build.sh >&2; guesthand deploy hello.wasm; ! guesthand send once hello --wait`, env...)
	place := fmt.Sprintf(`%s(:|: handle: )%d\b.*; max attempts`, l.Source, 1+strings.Count(source[:at[0]], "\n"))
	list := s.Must("dead", "list", "once")
	s.T.Log(list)
	if !regexp.MustCompile(place).MatchString(list) {
		s.T.Errorf("the list lacks %s\n%s", place, out)
	}
}

// tryAPI follows the section "Call an API" of docs/handlers/http.md, if it shows the language. The host is already running.
func tryAPI(s *sitetest.Site, l scaffold.Language, env []string, host *sitetest.Process) {
	block := func(kind string) string {
		_, text, _ := strings.Cut(handlersSection(s.T.(*testing.T), "Call an API"), "```"+kind+"\n")
		text, _, _ = strings.Cut(text, "```")
		return text
	}
	if block(l.Name) == "" {
		return
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || string(body) != "1" {
			http.Error(w, "unknown article", http.StatusNotFound)
			return
		}
		fmt.Fprintf(w, `[%q]`, r.Header.Get("Authorization"))
	}))
	defer api.Close()
	old, err := os.ReadFile(filepath.Join(s.Dir, "config.toml"))
	if err != nil {
		s.T.Fatal(err)
	}
	local := strings.NewReplacer("https://api.example.com", api.URL, "{ allow", `{ allow_private = ["127.0.0.1"], allow`)
	s.Write("config.toml", string(old)+local.Replace(block("toml")))
	s.Write(".env", "API_TOKEN=sesame")
	host.Signal(syscall.SIGHUP)
	host.WaitFor(`"msg":"reloaded"`)

	handler := regexp.MustCompile(`(?s)\n(def handle|export default|func handle|fn on_message).*?\n\n`)
	s.Write("hello/"+l.Source, handler.ReplaceAllLiteralString(sampleSource(s.T, l), "\n"+block(l.Name)+"\n"))
	s.Write("hello/payloads/expected.json", block("json"))
	out := s.Shell(`cd hello; rm payloads/*.txt; echo '{"sku": "tea"}' | tee payloads/tea.json >payloads/busy.json
		guesthand dev --once --deploy
		guesthand send once hello --payload 1 --wait
		! guesthand invoke hello.wasm --payload 2
		echo 3 >payloads/tea.json; ! guesthand test hello.wasm`, env...)
	for _, want := range []string{
		"ok    busy.json: retry-after in 30s", `["Bearer sesame"]`, "body=unknown article", "want no request POST " + api.URL + "/v1 3",
	} {
		if !strings.Contains(out, want) {
			s.T.Errorf("%s is missing in\n%s", want, out)
		}
	}
}

// BenchmarkEditToServed changes a text in the handler of a new project, builds it, and waits until a host serves it.
func BenchmarkEditToServed(b *testing.B) {
	for _, l := range scaffold.Languages {
		if l.Name != "typescript" && l.Name != "python" && l.Name != "go" {
			continue
		}
		b.Run(l.Name, func(b *testing.B) {
			s := sitetest.New(b, sitetest.Quiet+"[admin]\nlisten = \"none\"\n")
			s.Start()
			s.Must("new", "hello", "--lang", l.Name)
			greeting := s.Dir // no cache has seen it
			edit := func() {
				greeting += "!"
				s.Write("hello/"+l.Source, strings.Replace(sampleSource(b, l), "Hello", greeting, 1))
				s.Shell("hello/build.sh; guesthand deploy hello/hello.wasm")
			}
			edit()
			for b.Loop() {
				edit()
			}
		})
	}
}
