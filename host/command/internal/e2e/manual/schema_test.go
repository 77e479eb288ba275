package manual_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
)

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// validator returns a function that validates a TOML text with a JSON Schema.
func validator(t *testing.T, schema string) func(text string) error {
	t.Helper()
	doc, err := jsonschema.UnmarshalJSON(strings.NewReader(schema))
	c := jsonschema.NewCompiler()
	if err == nil {
		err = c.AddResource("schema.json", doc)
	}
	if err != nil {
		t.Fatal(err)
	}
	compiled := c.MustCompile("schema.json")
	return func(text string) error {
		var values map[string]any
		if _, err := toml.Decode(text, &values); err != nil {
			return err
		}
		asJSON, err := json.Marshal(values)
		if err != nil {
			return err
		}
		doc, err := jsonschema.UnmarshalJSON(strings.NewReader(string(asJSON)))
		if err != nil {
			return err
		}
		return compiled.Validate(doc)
	}
}

// An editor that follows the pointers of init and new accepts the right settings, and marks the wrong ones.
func TestEditorsFindTheSchemas(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	s.Must("init", "shop")
	small := readFile(t, s.Dir, "shop", "config.toml")
	pointer, _, _ := strings.Cut(small, "\n")
	schema := readFile(t, s.Dir, "shop", strings.TrimPrefix(pointer, "#:schema "))
	if schema != s.Must("schema") {
		t.Error("init has written another schema than the command schema prints")
	}
	valid := validator(t, schema)
	if err := valid(small); err != nil {
		t.Error(err)
	}
	for text, named := range map[string]string{
		"drian = 1":                "drian",
		"[handlers.a]\ntimeot = 1": "timeot",
		"[handlers.a]\nlimits = [{ runing = 1 }]":        "runing",
		"[handlers.a]\nsql = { transactoin = true }":     "transactoin",
		"[handlers.a]\ninstances = 'new'":                "instances",
		"[handlers.a]\nsecrets = { A = 'hunter2' }":      "secrets/A",
		"[queues.q]\nconcurrency = '16'":                 "concurrency",
		"[queues.q]\nconcurrency = 0":                    "concurrency",
		"[plans.p]\nsecrets = {}":                        "secrets",
		"[brokers.b]\ndriver = 'redis'\nschema = 'jobs'": "schema",
	} {
		if err := valid(text); !strings.Contains(fmt.Sprint(err), named) {
			t.Errorf("%q: %v, want an error about %s", text, err, named)
		}
	}

	s.Must("new", "hello", "--lang", "wat")
	var taplo struct {
		Rule []struct {
			Include []string
			Schema  struct{ Path string }
		}
	}
	if _, err := toml.Decode(readFile(t, s.Dir, "hello", ".taplo.toml"), &taplo); err != nil || taplo.Rule[0].Include[0] != "hello.toml" {
		t.Fatalf(".taplo.toml has %+v (error: %v), want a rule for hello.toml", taplo, err)
	}
	schema = readFile(t, s.Dir, "hello", taplo.Rule[0].Schema.Path)
	if schema != s.Must("schema", "--sidecar") {
		t.Error("new has written another schema than the command schema prints")
	}
	valid = validator(t, schema)
	if err := valid(readFile(t, sitetest.Root+"plugins/examples/customers/acme/handler.toml")); err != nil {
		t.Error(err)
	}
	for _, text := range []string{"timeot = 1", "durable = true"} {
		if valid(text) == nil {
			t.Errorf("a sidecar may have %s", text)
		}
	}
}

var tomlBlock = regexp.MustCompile("(?ms)^```toml\n(.*?)^```$")

// The schema accepts every sample file, and every table that the manual shows.
func TestSchemaAcceptsSamples(t *testing.T) {
	t.Parallel()
	schema, err := config.Schema(cli.StandardKinds)
	if err != nil {
		t.Fatal(err)
	}
	valid := validator(t, string(schema))
	samples := map[string]string{"all of config.toml": uncomment(defaultLine, exampleLine)(readFile(t, sitetest.Root+"config.toml"))}
	for _, pattern := range []string{"config.toml", ".packaging/*.toml", "plugins/examples/*/config.toml", "README.md", "docs/*.md", "docs/*/*.md"} {
		files, _ := filepath.Glob(sitetest.Root + pattern) // the patterns are valid
		for _, file := range files {
			text := readFile(t, file)
			if filepath.Ext(file) == ".toml" {
				samples[file] = text
			}
			for i, block := range tomlBlock.FindAllStringSubmatch(text, -1) {
				if ofConfiguration.MatchString(block[1]) {
					samples[fmt.Sprint(file, ", block ", i+1)] = block[1]
				}
			}
		}
	}
	if len(samples) < 40 {
		t.Errorf("found only %d samples", len(samples))
	}
	for name, text := range samples {
		if err := valid(text); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

var ofConfiguration = regexp.MustCompile(`(?m)^\[(brokers|queues|handlers|plans|schedules|databases|admin|store|limits|ledger|trace|results)[.\]]`)

// schemaNode is the part of a JSON Schema that leads to the settings.
type schemaNode struct {
	Description, Type string
	Properties        map[string]*schemaNode
	Others            json.RawMessage `json:"additionalProperties"`
	Items             *schemaNode
	AnyOf             []*schemaNode
}

// settings adds the settings below a node to a map, by their paths.
func (n *schemaNode) settings(path string, into map[string]*schemaNode) {
	for _, form := range n.AnyOf {
		form.settings(path, into)
	}
	if n.Items != nil {
		n.Items.settings(path, into)
	}
	if others := new(schemaNode); json.Unmarshal(n.Others, others) == nil {
		others.settings(path+"*.", into)
	}
	for key, value := range n.Properties {
		into[path+key] = value
		value.settings(path+key+".", into)
	}
}

// Every setting has a type and a description, no description is left over, and the schema accepts each value that the host does.
func TestSchemaAgreesWithHost(t *testing.T) {
	t.Parallel()
	schema, err := config.Schema(cli.StandardKinds)
	var root schemaNode
	if err == nil {
		err = json.Unmarshal(schema, &root)
	}
	var described map[string]string
	if err == nil {
		_, err = toml.DecodeFile(sitetest.Root+"host/internal/config/descriptions.toml", &described)
	}
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]*schemaNode{}
	root.settings("", all)
	for path := range described {
		if all[path] == nil {
			t.Errorf("descriptions.toml has %s, which is not a setting", path)
		}
	}
	valid := validator(t, string(schema))
	values := []string{`true`, `false`, `0`, `1`, `100000`, `0.5`, `"none"`, `"off"`, `"always"`, `"full"`, `"failures"`, `"1h"`, `"1MiB"`,
		`"name"`, `"json:/id"`, `"env:V"`, `"${V}"`, `"http://a.example:1"`, `["name"]`, `[{ running = 1 }]`, `{}`}
	getenv := func(string) (string, bool) { return "high", true }
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if n := all[path]; n.Description == "" || (n.Type == "" && n.AnyOf == nil) {
			t.Errorf("%s lacks a description in host/internal/config/descriptions.toml, or its function does not call accepts", path)
		}
		key := strings.ReplaceAll(path, "*", "name")
		for _, value := range values {
			text := key + " = " + value
			if strings.HasPrefix(path, "brokers.") && path != "brokers.*.driver" {
				text += fmt.Sprintf("\nbrokers.name.driver = %q", driverWith(strings.TrimPrefix(path, "brokers.*.")))
			}
			_, err := config.Parse("", []byte(text), getenv, cli.StandardKinds)
			if !refusesAlong(err, key) && valid(text) != nil {
				t.Errorf("the host accepts %s, but the schema does not", text)
			}
		}
	}
}

func driverWith(setting string) string {
	for _, kind := range cli.StandardKinds {
		for _, s := range kind.Settings {
			if s.Name == setting {
				return kind.Name
			}
		}
	}
	return ""
}

// refusesAlong reports whether a configuration has a mistake at a key, or has no table where the key expects one.
func refusesAlong(err error, key string) bool {
	return slices.ContainsFunc(err.(*config.Error).Issues, func(i config.Issue) bool {
		return strings.HasPrefix(i.Key, key) || strings.Contains(i.Text, "is not a list")
	})
}
