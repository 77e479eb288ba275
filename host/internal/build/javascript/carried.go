package javascript

import (
	"bytes"
	"compress/flate"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/abi/guest"
)

// start is the carried file that runs before the script.
const start = "start"

var required = regexp.MustCompile(`require\("(node|guesthand):([^"]+)"\)`)

// carried returns the compressed files that every module has, by name: the globals, and what they require. The runtime
// evaluates each at its first use.
var carried = sync.OnceValues(func() (map[string][]byte, error) {
	todo, err := fs.Glob(guest.Files, built+"globals/*.js")
	files := map[string][]byte{}
	for ; err == nil && len(todo) > 0; todo = todo[1:] {
		name := strings.TrimSuffix(strings.TrimPrefix(todo[0], built), ".js")
		if files[name] != nil {
			continue
		}
		var source []byte
		if source, err = guest.Files.ReadFile(todo[0]); err == nil {
			files[name], err = pack(string(source))
		}
		for _, m := range required.FindAllStringSubmatch(string(source), -1) {
			todo = append(todo, built+strings.TrimPrefix(m[1]+"/"+m[2], "guesthand/")+".js")
		}
	}
	return files, err
})

// pack returns a CommonJS file in the form of guest.Script's Library.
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

// early has the words that suggest that a script uses a file of lib/globals. That file is then evaluated at the start,
// once for all messages. A wrong guess only costs time.
var early = []struct {
	file  string
	words *regexp.Regexp
}{
	{"url", regexp.MustCompile(`\bURL(SearchParams)?\b`)},
	{"buffer", regexp.MustCompile(`\bBuffer\b`)},
	{"process", regexp.MustCompile(`\bprocess\b`)},
	{"blob", regexp.MustCompile(`\b(Blob|File|FormData)\b|\.(blob|formData)\(\)`)},
	{"streams", regexp.MustCompile(`(Readable|Writable|Transform|coder|ompression)Stream\b|(?s:fetch\(.*\.body\b)|\.stream\(\)`)},
	{"intl", regexp.MustCompile(`\bIntl\b|\btoLocale(Date|Time)?String\b`)},
	{"collator", regexp.MustCompile(`\b(localeCompare|Collator)\b`)},
	{"subtle", regexp.MustCompile(`\bsubtle\b`)},
	{"compression", regexp.MustCompile(`ompressionStream\b`)},
	{"rare", regexp.MustCompile(`MessageChannel|performance\.m|toLocale(Lower|Upper)Case`)},
}

// licences is where esbuild begins to list the licences of packages.
const licences = "/*! Bundled license information:"

// carriedBy returns the files for the module of a script.
func carriedBy(code string, webAssembly bool) (map[string][]byte, error) {
	files, err := carried()
	if err != nil {
		return nil, err
	}
	code, _, _ = strings.Cut(code, licences)
	source := `require("globals/lazy");`
	for _, e := range early {
		if e.words.MatchString(code) {
			source += fmt.Sprintf("require(%q);", "globals/"+e.file)
		}
	}
	files = maps.Clone(files)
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

// librarySource returns what the script gets for a file of lib. For a carried file that is only a reference, so that
// there is one Buffer, for example.
func librarySource(name string) (string, error) {
	files, err := carried()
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
	source, err := guest.Files.ReadFile(built + name + ".js")
	return string(source), err
}
