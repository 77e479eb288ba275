package python

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// distributionNames maps popular modules to their different names on PyPI. A hint must use these names, because the module's
// own name on PyPI may belong to a stranger's package.
var distributionNames = map[string]string{
	"attr": "attrs", "bs4": "beautifulsoup4", "dateutil": "python-dateutil", "docx": "python-docx",
	"dotenv": "python-dotenv", "fpdf": "fpdf2", "jose": "python-jose", "jwt": "PyJWT", "PIL": "pillow",
	"psycopg2": "psycopg2-binary", "rpds": "rpds-py",
	"pptx": "python-pptx", "slugify": "python-slugify", "yaml": "PyYAML",
}

// exception holds what the interpreter reports about an exception and its causes. The function facts in
// abi/guest/python/lib/_survey/failure.py writes it.
type exception struct {
	MissingModule string `json:"missing_module"` // the name of a module that is not installed, or ""
	MissingFile   string `json:"missing_file"`   // the path of a file that does not exist, or ""
	ReadOnly      bool   `json:"read_only"`      // the script has tried to write outside the writable folders
	FileSystem    bool   `json:"file_system"`    // a file was missing or could not be written
	Unavailable   bool   // the script has used something that no handler has, such as processes
	Mistake       bool   // an import, a name or the handler function is missing
	InvalidValue  bool   `json:"invalid_value"` // a value could not be parsed or converted
}

// withoutSecrets returns the exception with the handler's secrets replaced by their names.
func (e exception) withoutSecrets(cfg engine.Config) exception {
	e.MissingModule = withoutSecrets(e.MissingModule, cfg)
	e.MissingFile = withoutSecrets(e.MissingFile, cfg)
	return e
}

// diagnosis describes an exception that has ended the start.
func (e exception) diagnosis() build.Diagnosis {
	d := build.Diagnosis{Mistake: e.Mistake, FileSystem: e.FileSystem, InvalidValue: e.InvalidValue}
	switch {
	case e.MissingModule != "":
		d.Hint = installHint(e.MissingModule)
	case e.FileSystem:
		d.Hint = "a handler can write only in /tmp, and reads only the files of its module; add those with --include PATH"
	}
	return d
}

// remedy says how to avoid an exception that a dry run has met. dir is the folder from which the script imports.
func (e exception) remedy(dir string) string {
	switch {
	case e.MissingModule != "":
		return installHint(e.MissingModule)
	case e.MissingFile != "":
		file := filepath.Join(dir, filepath.Join("/", e.MissingFile)) // in the module, /../data is the same as /data
		if _, err := os.Stat(file); err == nil && !secretName(filepath.Base(file)) {
			return "build with " + hint.Command("--include", file).String()
		}
		return "add the file with --include, or grant its folder with the handler's key folders"
	case e.ReadOnly:
		return "grant the folder with the handler's key folders, or use /tmp"
	case e.Unavailable:
		return "move the statement into the function that needs it, or skip it if sys.platform is \"wasi\""
	}
	return `if the statement needs a server, move it into a function or set instances = "worker"; otherwise correct it or its settings`
}

// installHint says how to get a module that is not installed.
func installHint(name string) string {
	if name == "asyncpg" {
		return name + " is written in C and cannot run; use psycopg 3: " +
			hint.Command("pip install --target packages", "psycopg").String() +
			" (for SQLAlchemy, begin the URL with postgresql+psycopg://)"
	}
	if strings.Contains(name, ".") { // the top-level package is installed
		return "the installed version of the package has no module " + name
	}
	name = cmp.Or(distributionNames[name], name)
	return "install the package beside the script, for example with " + hint.Command("pip install --target packages", name).String()
}
