package admin

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

//go:embed page
var pageFiles embed.FS

// pageScripts returns the parts of the dashboard's script, in their order. The views of features stand before the last one.
func pageScripts() []string {
	all := []string{"base.js", "rights.js", "views.js", "chart.js", "problems.js", "overview.js", "setup.js", "versions.js",
		"runs.js", "unfinished.js", "backlog.js", "story.js", "message.js", "dead.js", "send.js", "logs.js"}
	const last = "start.js"
	files, err := fs.Glob(pageFiles, "page/*.js")
	if err != nil {
		panic(err) // the pattern is right
	}
	for _, file := range files {
		if name := path.Base(file); name != last && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return append(all, last)
}

// forReaders matches indentation, and the comments that have their lines to themselves. Browsers do not need them. No string of the
// scripts spans lines, so none can match.
var forReaders = lazy.Regexp(`(?m)^ *(//.*|/\*\*.*\*/|/\*\*(\n \* .*)*\n \*/)\n|^ +|^\n`)

// dashboard returns the page and its policy, which lets the browser run only the page's script, so that text from
// handlers and producers stays text. Most commands never need it.
var dashboard = sync.OnceValues(buildPage)

func buildPage() (document []byte, policy string) {
	var b bytes.Buffer
	script, style := "", pageFile("style.css")
	for _, name := range pageScripts() {
		script += forReaders.ReplaceAllString(pageFile(name), "")
	}
	// These files are part of the program, so they need no escaping.
	err := template.Must(template.New("page").Parse(pageFile("index.html"))).Execute(&b, map[string]any{
		"Style": template.CSS(style), "Script": template.JS(script)})
	if err != nil {
		panic(err) // does not depend on the environment, so tests find it
	}
	return b.Bytes(), fmt.Sprintf("default-src 'none'; script-src %s; style-src %s; connect-src 'self'; img-src data:; "+
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'", hashOf(script), hashOf(style))
}

func pageFile(name string) string {
	b, err := pageFiles.ReadFile("page/" + name)
	if err != nil {
		panic(err)
	}
	return string(b)
}

func hashOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func (s *Server) page(w http.ResponseWriter, _ *http.Request) {
	page, policy := dashboard()
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache")
	if _, err := w.Write(page); err != nil {
		s.log.Debug("could not send the dashboard", "error", err) // the client is gone
	}
}
