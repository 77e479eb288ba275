package rules_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/guesthand/guesthand"

// source has the parts of a Go file that the rules are about.
type source struct {
	file    string // slash path from the root
	pkg     string
	imports []string
	inits   int // functions named init
	strings []string

	compilesAtStart bool // a variable of the package calls regexp.MustCompile
}

// Every Go file follows the rules, whatever its build tags.
func TestImports(t *testing.T) {
	for _, s := range sources(t) {
		for _, imp := range s.imports {
			if rule := importBreaks(s.file, imp); rule != "" {
				t.Errorf("%s imports %s: %s", s.file, imp, rule)
			}
		}
		if rule := shapeBreaks(s); rule != "" {
			t.Errorf("%s: %s", s.file, rule)
		}
	}
}

// The rule for imports refuses what it should, and nothing else.
func TestImportRule(t *testing.T) {
	const (
		nats  = "github.com/nats-io/nats.go/jetstream"
		serve = "github.com/nats-io/nats-server/v2/server"
		mem   = module + "/drivers/memdriver"
	)
	for _, tc := range []struct {
		file, imp string
		ok        bool
	}{
		{"abi/abi.go", "fmt", true},
		{"abi/abi.go", module + "/drivers", false},
		{"abi/abi.go", "github.com/google/uuid", false},
		{"abi/guest/go/stream.go", module + "/abi/guest/go/internal/names", false},
		{"abi/abi_test.go", "pgregory.net/rapid", true},
		{"drivers/driver.go", module + "/abi", true},
		{"drivers/driver.go", module + "/host/policy", false},
		{"drivers/driver.go", "github.com/google/uuid", false},
		{"drivers/natsdriver/nats.go", nats, true},
		{"drivers/embeddeddriver/open.go", serve, true},
		{"drivers/embeddeddriver/open.go", module + "/drivers/natsdriver", true},
		{"drivers/natsdriver/nats.go", mem, false},
		{"drivers/sqsdriver/queue.go", module + "/drivers/internal/copying", true},
		{"drivers/sqsdriver/queue.go", module + "/drivers/cfdriver", false},
		{"drivers/internal/copying/copying.go", module + "/drivers/sqsdriver", false},
		{"drivers/natsdriver/natstest/natstest.go", module + "/drivers/internal/servertest", true},
		{"drivers/natsdriver/nats.go", module + "/drivers/internal/servertest", false},
		{"drivers/natsdriver/nats.go", module + "/host", false},
		{"drivers/memdriver/mem.go", nats, false},
		{"drivers/memdriver/conformance_test.go", module + "/drivers/drivertest", true},
		{"drivers/memdriver/mem.go", module + "/drivers/drivertest", false},
		{"host/queue.go", module + "/drivers", true},
		{"host/queue.go", module + "/host/policy", true},
		{"host/queue.go", mem, false},
		{"host/queue.go", module + "/drivers/pgdriver/pgcause", false},
		{history + "/history.go", module + "/drivers/pgdriver/pgcause", true},
		{"host/queue_test.go", mem, true},
		{"host/queue_test.go", module + "/drivers/natsdriver", false},
		{"host/queue_test.go", nats, false},
		{"host/queue.go", module + "/cmd/guesthand", false},
		{policy + "/policy.go", module + "/host/internal/sandbox/engine", false},
		{policy + "/policy.go", "github.com/google/uuid", false},
		{"host/internal/sandbox/engine/run.go", "github.com/tetratelabs/wazero", true},
		{"host/queue.go", module + "/" + commands, false},
		{commands + "/run.go", module + "/host/admin", true},
		{commands + "/run.go", mem, true},
		{commands + "/run.go", nats, false},
		{commands + "/run_test.go", nats, true},
		{"plugins/examples/orders/main.go", "encoding/json", true},
		{"plugins/examples/orders/main.go", module + "/host", false},
		{"plugins/examples/examplestest/orders_test.go", module + "/host", true},
		{"host/queue.go", module + "/host/internal/base/hosttest", false},
		{"drivers/natsdriver/main_test.go", module + "/host/loopbacktest", true},
		{"cmd/guesthand/main.go", module + "/" + barrier, false},
		{"host/host.go", module + "/host/admin", false},
		{"host/internal/store/cas/cas.go", module + "/host/internal/base/clock", true},
		{"host/internal/store/cas/cas.go", module + "/host/internal/store/fill", true},
		{"host/internal/store/cas/cas.go", module + "/host/internal/ledger", false},
		{"host/internal/store/cas/cas.go", module + "/host/internal/sandbox/engine", false},
		{"host/internal/sandbox/engine/internal/cpu/cpu.go", module + "/host/internal/config", false},
		{"host/internal/fleet/api/api.go", module + "/host/internal/features/quota", false},
		{"host/internal/features/quota/quota_test.go", module + "/host", true},
		{worker + "/attempt.go", module + "/host/internal/pipeline/stage", true},
		{worker + "/attempt.go", module + "/host/internal/store/cohort", false},
		{"host/admin/server.go", module + "/host", true},
		{"host/admin/server.go", module + "/host/config", true},
		{"host/internal/config/plugindir/load.go", module + "/host/config", false},
	} {
		rule := importBreaks(tc.file, tc.imp)
		if (rule == "") != tc.ok {
			t.Errorf("%s importing %s: allowed is %v, want %v (%s)", tc.file, tc.imp, rule == "", tc.ok, rule)
		}
	}
}

// A driver describes itself in its kind.go. So no file of the host names a driver, tests included.
func TestHostNamesNoDriver(t *testing.T) {
	kindFiles, err := filepath.Glob(filepath.Join(root, "drivers", "*driver", "kind.go"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, file := range kindFiles {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name := regexp.MustCompile(`\bName: "(\w+)", System:`).FindSubmatch(text)
		if name == nil {
			t.Fatalf("%s: no name of a kind", file)
		}
		if string(name[1]) != "memory" { // also a limit of handlers, and the driver of the host's tests
			names = append(names, string(name[1]))
		}
	}
	if len(names) < 7 {
		t.Fatalf("found only the drivers %q", names)
	}
	// The refusals of components know other platforms' interfaces, which are named after the same servers.
	allowed := []string{sqlCapability, history, builders, "host/bundle", "host/internal/sandbox/engine/rewrite/component_refusals.go",
		"host/internal/sandbox/engine/rewrite/component_test.go"}
	named := regexp.MustCompile(`\b(` + strings.Join(names, "|") + `)\b`)
	for _, s := range sources(t) {
		for _, text := range s.strings {
			if inHost(s.file) && !underAny(s.file, allowed) && named.MatchString(text) {
				t.Errorf("%s names a driver: %s", s.file, text)
			}
		}
	}
}

// commands is the program. It is below host so that it can import host/internal, but it stands above the host.
const commands = "host/command"

// policy decides what becomes of a message, and worker carries that out.
const (
	policy = "host/internal/config/policy"
	worker = "host/internal/pipeline/worker"
)

// workerMayImport has the packages of the host that the worker uses. None of them is a feature: a feature is a stage.
var workerMayImport = []string{"host/internal/config", "host/internal/sandbox/engine", "host/internal/config/events", "host/internal/ledger",
	"host/internal/store/limit", "host/internal/store/metrics", "host/internal/config/plugindir", "host/internal/sandbox/tracing",
	"host/internal/pipeline/admit", "host/internal/sandbox/capability/builtin", "host/internal/store/health", "host/internal/store/tree",
	"host/internal/pipeline/stage", policy}

// features has the list of the features.
const features = "host/internal/features"

// builders make modules from source code. They know the names of packages, some of which are those of brokers.
const builders = "host/internal/build"

// inHost reports whether a file or folder belongs to the host, as opposed to the program that is built on it.
func inHost(p string) bool { return under(p, "host") && !under(p, commands) }

// sqlCapability lets handlers use PostgreSQL, whatever their broker is.
const sqlCapability = "host/internal/sandbox/capability/sql"

// history keeps the runs of all hosts in PostgreSQL, whatever their broker is.
const history = "host/internal/features/history"

// brokerClients are the clients of the brokers, and the packages that may import them. Add a line for a
// new driver.
var brokerClients = map[string][]string{
	"github.com/nats-io/":                 {"drivers/natsdriver", "drivers/embeddeddriver"},
	"github.com/rabbitmq/":                {"drivers/rabbitdriver"},
	"github.com/redis/":                   {"drivers/redisdriver"},
	"github.com/jackc/":                   {"drivers/pgdriver", sqlCapability, history},
	"github.com/aws/":                     {"drivers/sqsdriver", "host/internal/sandbox/awssign"},
	"github.com/cloudflare/cloudflare-go": {"drivers/cfdriver"},
}

// driverUses has the driver that another one is built on.
var driverUses = map[string]string{"drivers/embeddeddriver": "drivers/natsdriver"}

// importBreaks returns the rule that an import breaks, or "".
func importBreaks(file, imp string) string {
	dir, test := path.Dir(file), strings.HasSuffix(file, "_test.go")
	for client, owners := range brokerClients {
		if strings.HasPrefix(imp, client) && !underAny(dir, owners) && !(underAny(dir, []string{"cmd", commands}) && (test || path.Base(dir) == "sitetest")) {
			return "only a driver's own package, and tests of the command, import its broker's client"
		}
	}
	own, isOwn := strings.CutPrefix(imp, module+"/")
	if dir == "abi/guest/go" && !test && !isStd(imp) {
		return "authors copy the Go SDK's folder, so it imports the standard library only"
	}
	if isOwn {
		return ownBreaks(dir, own, test)
	}
	if isStd(imp) || test {
		return ""
	}
	switch {
	case under(dir, "abi"):
		return "abi imports the standard library only"
	case dir == "drivers":
		return "the contract imports abi and the standard library only"
	case under(dir, policy):
		return "the policy is pure: abi, the contract and the standard library only"
	case under(dir, "plugins"):
		return "a sample handler needs nothing but the standard library and the guest SDK"
	}
	return ""
}

// ownBreaks is importBreaks for this repository's packages: commands -> host -> {abi, contract}.
func ownBreaks(dir, own string, test bool) string {
	if strings.HasSuffix(own, "test") && !test && !strings.HasSuffix(dir, "test") {
		return "only tests may import packages whose name ends in test"
	}
	switch {
	case own == "drivers/pgdriver/pgcause" && underAny(dir, []string{sqlCapability, history}):
		return ""
	case path.Base(own) == path.Base(barrier) && test, own == "drivers/pgdriver/pgtest" && underAny(dir, []string{path.Dir(sqlCapability), history}),
		own == "drivers/pgdriver/pgtest" && dir == "host/internal/fleet/hoststores": // the inbox and the history are among the stores
		return ""
	case under(dir, "abi") && !under(own, "abi"):
		return "abi imports the standard library only"
	case dir == "drivers" && !under(own, "abi") && !(test && own == "drivers"):
		return "the contract imports abi and the standard library only"
	case under(dir, "drivers"):
		return driverBreaks(dir, own, test)
	case under(dir, policy) && !underAny(own, []string{"abi", policy}) && own != "drivers":
		return "the policy is pure: abi, the contract and the standard library only"
	case dir == worker && !test && under(own, "host") && !under(own, "host/internal/base") && !slices.Contains(workerMayImport, own):
		return "the worker knows no feature; write one with a stage, and list it in " + features
	case under(own, commands) && inHost(dir):
		return "the commands are built on the host, never the other way round"
	case inHost(dir) && inHost(own) && !test && !strings.HasSuffix(dir, "test") && layerOf(dir) >= 0 && layerOf(own) > layerOf(dir):
		return "the layer " + layers[layerOf(dir)].name + " is below " + layers[layerOf(own)].name
	case inHost(dir):
		if underAny(own, []string{"abi", "host"}) || own == "drivers" ||
			((test || strings.HasSuffix(dir, "test")) && underAny(own, []string{"drivers/memdriver", "drivers/drivertest"})) {
			return ""
		}
		return "the host imports abi and the drivers' contract, and knows no driver by name (its tests: memdriver)"
	case under(dir, "plugins") && !under(own, "abi") && !test && !strings.HasSuffix(dir, "test"):
		return "a sample handler needs nothing but the standard library and the guest SDK"
	}
	return ""
}

func driverBreaks(dir, own string, test bool) string {
	if !underAny(own, []string{"abi", "drivers"}) {
		return "a driver imports abi and the contract, never the host or the command"
	}
	used := driverUses[dir]
	if test || underAny(own, []string{"abi", "drivers/internal", dir}) || own == "drivers" || used != "" && under(own, used) {
		return ""
	}
	return "a driver imports no other driver; shared code belongs in drivers/internal"
}

// selfCompiler has the one func init of the host. It must run before the main function of a program that embeds the host.
const selfCompiler = "host/internal/sandbox/selfcompile/selfcompile.go"

// shapeBreaks returns the rule that a file breaks by its package's name or by a func init, or "".
func shapeBreaks(s source) string {
	for _, name := range append(strings.Split(path.Dir(s.file), "/"), s.pkg) {
		if slices.Contains([]string{"util", "utils", "common", "types", "pkg", "helpers", "misc"}, name) {
			return "a package is named for what it does, not " + name
		}
	}
	// In a handler, func init is the way to do something before the image of its memory is taken.
	if s.inits > 0 && s.file != selfCompiler && !strings.HasSuffix(s.file, "_test.go") && !strings.HasSuffix(s.file, "_wasip1.go") {
		return "it has a func init; packages do not register themselves, the commands have the tables"
	}
	return ""
}

// parsed keeps the result of sources for the other tests.
var parsed []source

// sources parses every Go file of the tree, except for nested modules and testdata.
func sources(t *testing.T) []source {
	t.Helper()
	if parsed != nil {
		return parsed
	}
	files := treeFiles(t)
	var nested []string
	for _, f := range files {
		if path.Base(f) == "go.mod" && f != "go.mod" {
			nested = append(nested, path.Dir(f))
		}
	}
	var out []source
	for _, f := range files {
		if path.Ext(f) != ".go" || underAny(f, nested) || strings.Contains("/"+f, "/testdata/") {
			continue
		}
		out = append(out, parseSource(t, f))
	}
	if len(out) == 0 {
		t.Fatal("no Go file found")
	}
	parsed = out
	return out
}

func parseSource(t *testing.T, file string) source {
	t.Helper()
	tree, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, file), nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatalf("parse %s: %v", file, err)
	}
	s := source{file: file, pkg: strings.TrimSuffix(tree.Name.Name, "_test")}
	for _, spec := range tree.Imports {
		imp, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.Fatalf("%s: import %s: %v", file, spec.Path.Value, err)
		}
		s.imports = append(s.imports, imp)
	}
	for n := range ast.Preorder(tree) {
		if text, ok := n.(*ast.BasicLit); ok && text.Kind == token.STRING {
			s.strings = append(s.strings, text.Value)
		}
	}
	for _, decl := range tree.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
			s.inits++
		}
		if variables, ok := decl.(*ast.GenDecl); ok {
			ast.Inspect(variables, func(n ast.Node) bool {
				name, isName := n.(*ast.Ident)
				s.compilesAtStart = s.compilesAtStart || (isName && name.Name == "MustCompile")
				_, isFunction := n.(*ast.FuncLit)
				return !isFunction
			})
		}
	}
	return s
}

// isStd reports whether a package is in the standard library: its first element has no dot.
func isStd(imp string) bool {
	first, _, _ := strings.Cut(imp, "/")
	return !strings.Contains(first, ".")
}

// under reports whether a slash path is dir or below it.
func under(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, dir+"/")
}

func underAny(p string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(d string) bool { return under(p, d) })
}

// Package coro says why.
func TestNoCoroutineOfTheRuntime(t *testing.T) {
	for _, file := range treeFiles(t) {
		inProgram := underAny(file, []string{"host", "drivers"}) && strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go")
		if inProgram && strings.Contains(read(t, file), "iter.Pull") {
			t.Errorf("%s uses iter.Pull, which can end the process during a run; use host/internal/base/coro", file)
		}
	}
}

// Every command would pay for a regular expression that a package of the host compiles at its start.
func TestHostCompilesExpressionsLazily(t *testing.T) {
	for _, s := range sources(t) {
		isProduct := under(s.file, "host") && !strings.HasSuffix(s.file, "_test.go") && !strings.HasSuffix(path.Dir(s.file), "test")
		if isProduct && s.compilesAtStart {
			t.Errorf("%s has regexp.MustCompile in a variable of its package; use lazy.Regexp", s.file)
		}
	}
}
