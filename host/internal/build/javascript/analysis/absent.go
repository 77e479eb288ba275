package analysis

import (
	"encoding/json"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// absentNames returns the set of Node's functions and objects that refuse in a handler, such as "dns/promises.resolveTxt"
// and "globalThis.Atomics".
var absentNames = sync.OnceValue(func() map[string]bool {
	var owners map[string]struct{ Throws, Hidden string }
	text, err := guest.Files.ReadFile("javascript/stdlib/lib/absent.json")
	if err == nil {
		err = json.Unmarshal(text, &owners)
	}
	if err != nil {
		panic(err) // the file is part of the program
	}
	all := map[string]bool{}
	for owner, names := range owners {
		for name := range strings.FieldsSeq(names.Throws + " " + names.Hidden) {
			all[owner+"."+name] = true
		}
	}
	return all
})

// AbsentCalls returns an obstacle for each function of Node that a handler lacks and that the author's code calls, once for
// each file. It finds no methods of instances.
func AbsentCalls(s guest.Script) []report.Obstacle { return readCode(s).absentCalls(s.Code) }

var (
	nodeModule = lazy.Regexp(`(require_[\w$]+) = __commonJS\(\{\s*"guesthand:node/([\w/]+)"`)
	imported   = lazy.Regexp(`([\w$]+) = __toESM\((require_[\w$]+)\(\)`)
	required   = lazy.Regexp(`((?:[\w$]+|\{[^{}]*\}) = require_[\w$]+\(\)[\w.]*)[,;]`)
	// Besides a call, it matches a function that is promisified.
	called = lazy.Regexp(`[\w$.]*promisify\)?\(([\w$.]+)\)|((?:require_[\w$]+\(\)|[\w$]+)(?:\.[\w$]+)*)\)?\(`)
)

// binding identifies a variable of a bundle. file is "" if esbuild has made the name unique.
type binding struct{ file, name string }

// nodeVariables returns the variables that hold one of Node's modules or a member of one, with the path of what they hold.
func (c *code) nodeVariables(bundle []byte) map[binding]string {
	paths := map[binding]string{}
	for _, m := range nodeModule.FindAllSubmatch(bundle, -1) {
		paths[binding{name: string(m[1]) + "()"}] = string(m[2])
	}
	for _, m := range imported.FindAllSubmatch(bundle, -1) {
		if module, ok := paths[binding{name: string(m[2]) + "()"}]; ok {
			paths[binding{name: string(m[1])}] = module
		}
	}
	for _, m := range c.find(required) {
		at := strings.LastIndex(m.group, " = ")
		loader, members, _ := strings.Cut(m.group[at+len(" = "):], "()")
		module, ok := paths[binding{name: loader + "()"}]
		if !ok {
			continue
		}
		pattern, destructures := strings.CutPrefix(m.group[:at], "{")
		if !destructures {
			paths[binding{m.file, pattern}] = module + members
			continue
		}
		for entry := range strings.SplitSeq(strings.TrimSuffix(pattern, "}"), ",") {
			if words := strings.Fields(strings.ReplaceAll(entry, ":", " ")); len(words) > 0 {
				paths[binding{m.file, words[len(words)-1]}] = module + members + "." + words[0]
			}
		}
	}
	return paths
}

var plainPath = strings.NewReplacer(".default.promises.", "/promises.", ".default.", ".", ".promises.", "/promises.")

func (c *code) absentCalls(bundle []byte) (all []report.Obstacle) {
	paths := c.nodeVariables(bundle)
	seen := map[binding]bool{}
	for _, m := range c.find(called) {
		root, _, _ := strings.Cut(m.group, ".")
		path, isModule := paths[binding{m.file, root}]
		if !isModule {
			path, isModule = paths[binding{name: root}]
		}
		if root == "process" && !isModule {
			path = root
		} else if !isModule {
			path = "globalThis." + root
		}
		name := absentPart(plainPath.Replace(path + m.group[len(root):]))
		isMember := c.text[max(0, m.end-len(m.group)-2)] == '.'
		if name == "" || isMember || seen[binding{m.file, name}] || (!isModule && c.declares(root)) {
			continue
		}
		seen[binding{m.file, name}] = true
		all = append(all, report.Obstacle{What: strings.TrimPrefix(name, "globalThis.") + " is not available in a handler",
			Remedy: "do without it, or move that work into a service (docs/languages/node-differences.md)", Where: m.String()})
	}
	return all
}

// absentPart returns the beginning of a path that is one of absentNames, or "".
func absentPart(path string) string {
	for !absentNames()[path] {
		end := strings.LastIndexByte(path, '.')
		if end < 0 {
			return ""
		}
		path = path[:end]
	}
	return path
}
