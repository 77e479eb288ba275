package python

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

var (
	ownHandler = regexp.MustCompile(`(?m)^(async )?def handle\(|^handle\b|import .*\bhandle\b`)
	// foreignHandler matches a script for Celery or Lambda that must be imported by its full name.
	foreignHandler = regexp.MustCompile(`(?m)^from \.|^(from|import) .*\bcelery|^@\w+\.task\b`)
	// taskDefinition matches the beginning of one, since a task may have the name handle too.
	taskDefinition = regexp.MustCompile(`(?m)^(@(?:\w+\.|shared_)task\b)(?s:.*?)\ndef\b`)
	// prose matches comments and strings, which say nothing about the script.
	prose = regexp.MustCompile(`(?s:""".*?"""|'''.*?''')|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|#.*`)
)

// pythonPlace returns the folder from which a script imports, and the script's path below it. That is its own folder,
// except in a package such as a Django app: tasks have its name in theirs, and import relatively.
func pythonPlace(file string) (dir, script string, err error) {
	source, err := bounded.Text.Read(file)
	source = prose.ReplaceAll(bytes.TrimPrefix(source, []byte("\ufeff")), nil)
	source = taskDefinition.ReplaceAll(source, []byte("$1"))
	dir, script = filepath.Dir(file), filepath.Base(file)
	if err != nil || ownHandler.Match(source) || !foreignHandler.Match(source) {
		return dir, script, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", "", err
	}
	for len(within(dir, "__init__.py")) > 0 && dir != filepath.Dir(dir) {
		dir, script = filepath.Dir(dir), filepath.Base(dir)+"/"+script
	}
	return dir, script, nil
}

// pythonEntry returns a script that imports the author's module. function is the Lambda handler's name, or "".
func pythonEntry(module, function string) guest.PythonModule {
	find := "find(script)"
	if function != "" {
		find = fmt.Sprintf("for_lambda(script, %q)", function)
	}
	return guest.PythonModule{Name: "_entry", File: "/_entry.py", Source: fmt.Appendf(nil,
		"import _adapters, importlib\nscript = importlib.import_module(%q)\nhandle = _adapters.%s\n", module, find)}
}

// addMain adds the module that the runtime starts: the script itself, or an entry that imports it.
func (b *builder) addMain(script guest.PythonModule, function string) error {
	if strings.Contains(script.File, "/") { // the entry's import brings its whole package
		module := strings.TrimSuffix(strings.TrimSuffix(script.File, ".py"), "/__init__")
		b.script = strings.ReplaceAll(module, "/", ".")
		return b.add("", pythonEntry(b.script, function))
	}
	b.script = script.Name
	if function != "" {
		if err := b.add("", pythonEntry(script.Name, function)); err != nil {
			return err
		}
	}
	return b.add(b.dir, script)
}
