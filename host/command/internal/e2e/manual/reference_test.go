package manual_test

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/policy"
)

var (
	defaultLine = regexp.MustCompile(`(?m)^#([a-z0-9_]+ = )`)
	exampleLine = regexp.MustCompile(`(?m)^# ([a-z0-9_]+ = |\[[a-z0-9_.]+\]$)`)
)

// reference parses the repository's config.toml, after change has edited its text.
func reference(t *testing.T, change func(string) string) *config.Config {
	t.Helper()
	file := sitetest.Root + "config.toml"
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Parse(file, []byte(change(string(data))), func(name string) (string, bool) { return strings.Repeat(name, 6), true }, cli.StandardKinds)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func uncomment(lines ...*regexp.Regexp) func(string) string {
	return func(text string) string {
		for _, re := range lines {
			text = re.ReplaceAllString(text, "$1")
		}
		return text
	}
}

// The settings that are not comments work for `make run`.
func TestReferenceLive(t *testing.T) {
	c := reference(t, uncomment())
	if len(c.Warnings) != 0 {
		t.Errorf("warnings %v", c.Warnings)
	}
	if len(c.Brokers) != 1 || c.Brokers["local"].Driver != "embedded" || c.Brokers["local"].Dir() != filepath.Join(c.Dir, "data", "broker") {
		t.Errorf("brokers %v", c.Brokers)
	}
	if len(c.Queues) != 2 || c.Queues["github"].Handler != "github" {
		t.Errorf("queues %v", c.Queues)
	}
	want := policy.Default()
	want.MaxAttempts = 15
	if got := c.Policy("default", config.Handler{}); got != want {
		t.Errorf("default's retry %+v, want %+v", got, want)
	}
	if c.Plugins != filepath.Join(c.Dir, "plugins") || c.Admin.Listen != "127.0.0.1:7070" {
		t.Errorf("plugins %q, listen %q", c.Plugins, c.Admin.Listen)
	}
}

// The values behind "#key = value" are the defaults: with all of them uncommented, nothing changes.
func TestReferenceDefaults(t *testing.T) {
	live, written := reference(t, uncomment()), reference(t, uncomment(defaultLine))
	applies, restart := config.Diff(live, written)
	// Diff also lists handlers whose keys are written out, although their settings are the same.
	for _, key := range append(applies, restart...) {
		if !strings.HasPrefix(key, "handlers.github.") {
			t.Errorf("%s has another default in the file than in the code", key)
		}
	}
	for _, job := range []string{"github", "other"} {
		a, err := live.Handler(job, nil)
		b, err2 := written.Handler(job, nil)
		if errors.Join(err, err2) != nil || !reflect.DeepEqual(a, b) {
			t.Errorf("%s: the code has %+v, the file %+v; %v, %v", job, a, b, err, err2)
		}
	}
	// Compare the settings that Diff ignores.
	live.Handlers, written.Handlers, live.Limits.Default, written.Limits.Default = nil, nil, config.Handler{}, config.Handler{}
	if !reflect.DeepEqual(live, written) {
		t.Errorf("the code has\n%+v\nthe file\n%+v", live, written)
	}
}

// The examples for keys without a default are valid, all of them together.
func TestReferenceExamples(t *testing.T) {
	examples := func(text string) string {
		text = strings.Replace(text, `# roots =`, `#  roots =`, 1) // the file does not exist
		text = strings.Replace(text, `# certificates =`, `#  certificates =`, 1)
		text = strings.Replace(text, `# folders =`, `#  folders =`, 1)
		text = strings.Replace(text, `# unique =`, `#  unique =`, 1) // it excludes debounce
		return uncomment(defaultLine, exampleLine)(text)
	}
	c := reference(t, examples)
	// Otherwise status would note a change for ever.
	if applies, restart := config.Diff(c, reference(t, examples)); len(applies)+len(restart) > 0 {
		t.Errorf("the same file differs from itself in %q and %q", applies, restart)
	}
	if len(c.Brokers) != 9 || len(c.Queues) != 10 || c.Queues["orders"].Names["stream"] != "ORDERS" {
		t.Errorf("brokers %v, queues %v", c.Brokers, c.Queues)
	}
}

var knownKeys = regexp.MustCompile(`zzz.*known here: (.*)`)

// config.toml lists every key in its table: as a setting, as a default, or as an example.
func TestReferenceComplete(t *testing.T) {
	data, err := os.ReadFile(sitetest.Root + "config.toml")
	if err != nil {
		t.Fatal(err)
	}
	tables := map[string]string{} // from a table's name to its text
	table := ""
	for line := range strings.Lines(uncomment(defaultLine, exampleLine)(string(data))) {
		if strings.HasPrefix(line, "[") {
			table, _, _ = strings.Cut(line[1:], "]")
		}
		tables[table] += line
	}
	inAny := func(prefix, key string) bool {
		for name, text := range tables {
			isTable := strings.HasPrefix(name, prefix) && slices.Contains(strings.Split(name, "."), key)
			if isTable || regexp.MustCompile(`(?m)^`+key+` = `).MatchString(text) && strings.HasPrefix(name, prefix) {
				return true
			}
		}
		return false
	}
	// The keys are tables into which the test writes an unknown key. The values are the tables in config.toml
	// that list the valid keys.
	places := map[string]string{
		"": "", "[queues.q]": "queues.", "[queues.q.retry]": "queues.github.retry", "[store]": "store", "[handlers.h]": "handlers.",
		"[handlers.h.http]": "handlers.webhooks.http", "[limits]": "limits", "[admin]": "admin", "[ledger]": "ledger", "[log]": "log",
		"[history]": "history",
	}
	for name := range tables {
		if parts := strings.Split(name, "."); len(parts) == 3 && parts[0] == "queues" && parts[2] != "retry" {
			places["[queues.q."+parts[2]+"]"] = name
		}
	}
	for _, k := range cli.StandardKinds {
		places["[brokers.b]\ndriver = \""+k.Name+"\""] = "brokers."
		if _, own := places["[queues.q."+k.Name+"]"]; !own && len(k.Names) > 0 && k != &embeddeddriver.Kind { // the same names as for nats
			t.Errorf("no [queues.NAME.%s] is in the reference", k.Name)
		}
	}
	for unknown, prefix := range places {
		_, err := config.Parse("", []byte(unknown+"\nzzzzzzzzzzzzzzzz = 1\n"), os.LookupEnv, cli.StandardKinds)
		m := knownKeys.FindStringSubmatch(err.Error())
		if m == nil {
			t.Fatalf("%s: no list of keys in %v", unknown, err)
		}
		for _, key := range strings.Split(m[1], ", ") {
			if new(cli.Globals).KindOf(key) == nil && !inAny(prefix, key) {
				t.Errorf("%s: %s is not in the reference", unknown, key)
			}
		}
	}
}
