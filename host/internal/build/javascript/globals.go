package javascript

import (
	"bytes"
	"compress/flate"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Two generated library files run before the script. The runtime loads the first in the part of the start that handlers
// share, so it must not call the host. The script loads the second.
const (
	sharedStart = "shared"
	start       = "start"
)

var required = lazy.Regexp(`require\("(node|guesthand):([^"]+)"\)`)

// sharedLibrary returns the compressed library files that every module contains, by name: the globals, and the files that
// the globals require. The runtime evaluates each file at its first use.
var sharedLibrary = sync.OnceValues(func() (map[string][]byte, error) {
	todo, err := fs.Glob(guest.Files, libraryDir+"globals/*.js")
	files := map[string][]byte{}
	for ; err == nil && len(todo) > 0; todo = todo[1:] {
		name := strings.TrimSuffix(strings.TrimPrefix(todo[0], libraryDir), ".js")
		if files[name] != nil {
			continue
		}
		var source []byte
		if source, err = guest.Files.ReadFile(todo[0]); err == nil {
			files[name], err = pack(string(source))
		}
		for _, m := range required.FindAllStringSubmatch(string(source), -1) {
			todo = append(todo, libraryDir+strings.TrimPrefix(m[1]+"/"+m[2], "guesthand/")+".js")
		}
	}
	return files, err
})

// pack wraps a CommonJS file in a function and compresses it, as guest.Script.Library needs it.
func pack(source string) ([]byte, error) {
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestCompression)
	if err != nil {
		return nil, err
	}
	_, err = fmt.Fprintf(w, "(function (module, exports, require) {%s\n})", source)
	err = errors.Join(err, w.Close())
	return packed.Bytes(), err
}

// eagerGlobals has, for files of lib/globals, the words that suggest that a script uses the file. Such a file is evaluated
// at the start, once for all messages, and not at its first use in each message. A wrong guess only costs time.
var eagerGlobals = []struct {
	file  string
	words *lazy.Pattern
}{
	{"url", lazy.Regexp(`\bURL(SearchParams)?\b`)},
	{"buffer", lazy.Regexp(`\bBuffer\b`)},
	{"process", lazy.Regexp(`\bprocess\b`)},
	{"blob", lazy.Regexp(`\b(Blob|File|FormData)\b|\.(blob|formData)\(\)`)},
	{"streams", lazy.Regexp(`(Readable|Writable|Transform|coder|ompression)Stream\b|(?s:fetch\(.*\.body\b)|\.stream\(\)`)},
	{"intl", lazy.Regexp(`\bIntl\b|\btoLocale(Date|Time)?String\b`)},
	{"collator", lazy.Regexp(`\b(localeCompare|Collator)\b`)},
	{"subtle", lazy.Regexp(`\bsubtle\b`)},
	{"compression", lazy.Regexp(`ompressionStream\b`)},
	{"rare", lazy.Regexp(`MessageChannel|performance\.m|toLocale(Lower|Upper)Case`)},
}

// licences is the text with which esbuild begins its list of the packages' licences, at the end of a bundle.
const licences = "/*! Bundled license information:"

// libraryFor returns the library files for a script's module: the shared library, the common adapters, and the start
// files, which load the globals that the script seems to use.
func libraryFor(code string, webAssembly bool) (map[string][]byte, error) {
	files, err := sharedLibrary()
	if err != nil {
		return nil, err
	}
	code, _, _ = strings.Cut(code, licences)
	source := fmt.Sprintf(`require("globals/lazy");require(%q)["job.js"]();`, adaptersFile) // every script needs what job.js imports
	for _, e := range eagerGlobals {
		if e.words.MatchString(code) {
			source += fmt.Sprintf("require(%q);", "globals/"+e.file)
		}
	}
	files = maps.Clone(files)
	if files[sharedStart], err = pack(source); err != nil {
		return nil, err
	}
	if files[adaptersFile], err = packedAdapters(); err != nil {
		return nil, err
	}
	source = `require("globals/lazy").startOwn();`
	if webAssembly {
		text, err := librarySource("webassembly")
		if err != nil {
			return nil, err
		}
		source += "\n" + text
	}
	files[start], err = pack(source)
	return files, err
}

// librarySource returns the source that a bundle gets when it imports a file of the library. For a file of the shared
// library, the source only refers to the runtime's copy, so that a class such as Buffer exists only once.
func librarySource(name string) (string, error) {
	files, err := sharedLibrary()
	if err != nil {
		return "", err
	}
	reference := fmt.Sprintf(`guesthand[Symbol.for("guesthand.runtime")].shared.require(%q);`, name)
	if name == start {
		return reference, nil
	}
	if files[name] != nil {
		return "module.exports = " + reference, nil
	}
	source, err := guest.Files.ReadFile(libraryDir + name + ".js")
	return string(source), err
}
