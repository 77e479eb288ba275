package operating_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features"
)

// documented is a route in docs/reference/api.md.
type documented struct {
	route    string
	examples []apiExample
}

// apiExample is a request in docs/reference/api.md, with its answer if the page shows one.
type apiExample struct {
	method, path, body string
	header             http.Header
	status             int
	answer             string
}

var (
	apiSection = regexp.MustCompile("(?m)^### `([^`]+)`$")
	apiBlock   = regexp.MustCompile("(?ms)^```http\n(.*?)^```$")
	muxRoute   = regexp.MustCompile(`\{"([A-Z]+ /[^"]*)"`)
)

func documentedRoutes(t *testing.T) (all []documented) {
	t.Helper()
	b, err := os.ReadFile(sitetest.Root + "docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	text := string(b)
	at := apiSection.FindAllStringSubmatchIndex(text, -1)
	for i, m := range at {
		end := len(text)
		if i+1 < len(at) {
			end = at[i+1][0]
		}
		d := documented{route: text[m[2]:m[3]]}
		for _, block := range apiBlock.FindAllStringSubmatch(text[m[1]:end], -1) {
			d.examples = append(d.examples, parseExample(t, block[1]))
		}
		all = append(all, d)
	}
	return all
}

// parseExample parses a request: its first line, the headers, and a body after an empty line. After another
// empty line come the status and the answer.
func parseExample(t *testing.T, block string) apiExample {
	t.Helper()
	parts := strings.Split(strings.TrimSpace(block), "\n\n")
	head := strings.Split(parts[0], "\n")
	status, answer, _ := strings.Cut(parts[len(parts)-1], "\n")
	e := apiExample{header: http.Header{}, answer: answer}
	e.method, e.path, _ = strings.Cut(head[0], " ")
	for _, line := range head[1:] {
		name, v, _ := strings.Cut(line, ": ")
		e.header.Set(name, v)
	}
	if len(parts) == 3 {
		e.body = parts[1]
	}
	var err error
	if e.status, err = strconv.Atoi(status); err != nil || len(parts) < 2 || len(parts) > 3 {
		t.Fatalf("no example: %q", block)
	}
	return e
}

// docs/reference/api.md has all routes, and no others.
func TestAPIPageHasEveryRoute(t *testing.T) {
	code, err := os.ReadFile(sitetest.Root + "host/admin/routes.go")
	if err != nil {
		t.Fatal(err)
	}
	var routes, names []string
	for _, m := range muxRoute.FindAllStringSubmatch(string(code), -1) {
		routes = append(routes, m[1])
	}
	for _, f := range features.All {
		for _, rt := range f.Routes {
			routes = append(routes, rt.Pattern)
		}
	}
	for _, d := range documentedRoutes(t) {
		names = append(names, d.route)
		if len(d.examples) == 0 && d.route != "GET /v1/live" { // its answer never ends
			t.Errorf("%s has no example", d.route)
		}
	}
	slices.Sort(routes)
	slices.Sort(names)
	if !slices.Equal(routes, names) || len(routes) == 0 {
		t.Errorf("docs/reference/api.md has %q\nthe server has %q", names, routes)
	}
}

// pageEntry is the entry of the dead letter in docs/reference/api.md.
const pageEntry = "1.dn92zv8ocylq"

// The examples in docs/reference/api.md work, in the order of the page.
func TestAPIExamples(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf("[brokers.local]\ndriver = \"embedded\"\n[queues.default]\nbroker = \"local\"\nretry = { max_attempts = 3, base = \"10ms\" }\n"+
		"[schedules.report]\ncron = \"0 6 * * 1-5\"\nqueue = \"default\"\njob = \"orders\"\npayload = \"0\"\n[admin]\nlisten = %q\n"+
		"[store]\nkey = \"file:store.key\"\n", address))
	s.Write("store.key", "sixteen or more random characters")
	s.Puppet("orders")
	s.Start()
	ids := map[string]string{} // from the page's ids to the real ones
	for _, d := range documentedRoutes(t) {
		for _, e := range d.examples {
			if strings.Contains(e.path, pageEntry) { // the replayed message died again, as a new entry
				hosttest.Eventually(t, sitetest.Patience, "a dead letter", func() bool { return len(s.Dead("default")) == 1 })
				ids[pageEntry] = s.Dead("default")[0].Entry
			}
			// Messages of earlier examples must have ended, or the answer would show the age of the oldest one.
			hosttest.Eventually(t, sitetest.Patience, "an empty queue", func() bool { return s.Drained("default") })
			answer := example(s, address, e, ids)
			if d.route == "POST /v1/queues/{queue}/jobs/{job}" && !strings.Contains(answer, "duplicate") {
				ids[idOf(t, e.answer)] = idOf(t, answer)
				hosttest.Eventually(t, sitetest.Patience, "its run", func() bool { return len(s.Runs("--id", idOf(t, answer))) == 1 })
			}
			if d.route == "POST /v1/batches" { // until the batch has replayed it, the old dead letter is still listed
				hosttest.Eventually(t, sitetest.Patience, "the end of the batch", func() bool {
					batches, err := s.Client().Batches(t.Context())
					return err == nil && len(batches) == 1 && batches[0].State == host.BatchEnded
				})
			}
		}
	}
}

func idOf(t *testing.T, text string) string {
	t.Helper()
	var v struct{ ID string }
	if err := json.Unmarshal([]byte(text), &v); err != nil || v.ID == "" {
		t.Fatalf("no id in %s", text)
	}
	return v.ID
}

// example sends a request. It compares the status and the keys of the answer with those on the page.
func example(s *sitetest.Site, address string, e apiExample, ids map[string]string) (answer string) {
	s.T.Helper()
	for theirs, ours := range ids {
		e.path = strings.ReplaceAll(e.path, theirs, ours)
	}
	r, err := http.NewRequestWithContext(s.T.Context(), e.method, "http://"+address+e.path, strings.NewReader(e.body))
	if err != nil {
		s.T.Fatal(err)
	}
	r.Header = e.header
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		s.T.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.T.Fatal(err)
	}
	if res.StatusCode != e.status {
		s.T.Errorf("%s %s: status %d, the page says %d: %s", e.method, e.path, res.StatusCode, e.status, b)
	}
	if e.answer != "" {
		var want, got any
		if err := json.Unmarshal([]byte(e.answer), &want); err != nil {
			s.T.Fatalf("%s %s: the page's answer: %v", e.method, e.path, err)
		}
		if err := json.Unmarshal(b, &got); err != nil {
			s.T.Fatalf("%s %s: %v in %s", e.method, e.path, err, b)
		}
		for _, d := range shapes(e.method+" "+e.path, want, got) {
			s.T.Error(d)
		}
	}
	return string(b)
}

// shapes lists differences between two JSON values in their types and field names. It compares lists by their
// first items.
func shapes(at string, want, got any) (diffs []string) {
	switch w := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		if !ok {
			return []string{fmt.Sprintf("%s: the page has an object, the answer %v", at, got)}
		}
		for name := range g {
			if _, ok := w[name]; !ok {
				diffs = append(diffs, fmt.Sprintf("%s: the page lacks %q", at, name))
			}
		}
		for name := range w {
			if _, ok := g[name]; !ok {
				diffs = append(diffs, fmt.Sprintf("%s: the page has %q, the answer has not", at, name))
				continue
			}
			diffs = append(diffs, shapes(at+" ."+name, w[name], g[name])...)
		}
	case []any:
		g, ok := got.([]any)
		switch {
		case !ok || (len(w) > 0) != (len(g) > 0):
			return []string{fmt.Sprintf("%s: the page has a list of %d, the answer %v", at, len(w), got)}
		case len(w) > 0:
			return shapes(at+"[0]", w[0], g[0])
		}
	default:
		if fmt.Sprintf("%T", want) != fmt.Sprintf("%T", got) {
			diffs = append(diffs, fmt.Sprintf("%s: the page has %v, the answer %v", at, want, got))
		}
	}
	return diffs
}
