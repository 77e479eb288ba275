package python

import (
	"bytes"
	"fmt"
	"path/filepath"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

var (
	ownHandler = lazy.Regexp(`(?m)^(async )?def handle\(|^handle\b|import .*\bhandle\b`)
	// frameworkScript matches a script that must be imported by its full name, because it uses Celery or a relative import.
	frameworkScript = lazy.Regexp(`(?m)^from \.|^(from|import) .*\bcelery|^@\w+\.task\b`)
	// taskDefinition matches a task's decorator up to the word def. Removing the match keeps a task with the name handle
	// from counting as the script's own handler.
	taskDefinition = lazy.Regexp(`(?m)^(@(?:\w+\.|shared_)task\b)(?s:.*?)\ndef\b`)
	// commentOrString matches Python's comments and strings, so that the other patterns can ignore them.
	commentOrString = lazy.Regexp(`(?s:""".*?"""|'''.*?''')|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|#.*`)
)

// importRoot returns the folder from which a script imports, and the script's path below that folder. Usually that is the
// script's own folder. But a script inside a package such as a Django app imports from the folder above the package, because
// the names of Celery's tasks begin with the package's name, and because relative imports need the package.
func importRoot(file string) (dir, script string, err error) {
	source, err := bounded.Text.Read(file)
	source = commentOrString.ReplaceAll(bytes.TrimPrefix(source, []byte("\ufeff")), nil)
	source = taskDefinition.ReplaceAll(source, []byte("$1"))
	dir = filepath.Dir(file)
	script = filepath.Base(file)
	if err != nil || ownHandler.Match(source) || !frameworkScript.Match(source) {
		return dir, script, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", "", err
	}
	for len(glob(dir, "__init__.py")) > 0 && dir != filepath.Dir(dir) {
		script = filepath.Base(dir) + "/" + script
		dir = filepath.Dir(dir)
	}
	return dir, script, nil
}

// pythonEntry returns a small script that imports the author's module and finds the handler in it. function is the name of a
// handler for AWS Lambda, or "".
func pythonEntry(module, function string) guest.PythonModule {
	find := "find(script)"
	if function != "" {
		find = fmt.Sprintf("for_lambda(script, %q)", function)
	}
	return guest.PythonModule{Name: "_entry", File: "/_entry.py", Source: fmt.Appendf(nil,
		"import _adapters, importlib\nscript = importlib.import_module(%q)\nhandle = _adapters.%s\n", module, find)}
}
