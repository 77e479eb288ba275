package javascript

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"unicode/utf8"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// nearest returns the path of the named file in dir or the closest folder above, or "". Unless root is "", the search ends
// at root.
func nearest(root, dir, name string) string {
	file := filepath.Join(dir, name)
	if _, err := os.Stat(file); err == nil {
		return file
	}
	if dir == root || dir == filepath.Dir(dir) {
		return ""
	}
	return nearest(root, filepath.Dir(dir), name)
}

// Both patterns also match whole strings, so that they never mistake the inside of a string for a comment or a comma.
var (
	jsonComment   = lazy.Regexp(`"(?:[^"\\]|\\.)*"|//.*|/\*(?s:.*?)\*/`)
	trailingComma = lazy.Regexp(`("(?:[^"\\]|\\.)*")|,(\s*[\]}])`)
)

// readJSONC reads JSON that may have comments and trailing commas. An empty file sets nothing.
func readJSONC(file string, v any) error {
	text, err := bounded.Text.Lines(file)
	text = jsonComment.ReplaceAllFunc(text, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		return append(bytes.Repeat([]byte("\n"), bytes.Count(found, []byte("\n"))), ' ')
	})
	onlyComments := errors.Is(err, saved.ErrNotUTF8) && utf8.Valid(text)
	if err != nil && !onlyComments {
		return err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return nil
	}
	text = trailingComma.ReplaceAll(text, []byte("$1$2"))
	err = json.Unmarshal(text, v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("%s:%d is not JSON: %w", file, 1+bytes.Count(text[:syntax.Offset], []byte("\n")), err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func readTOML(file string, v any) error {
	text, err := bounded.Text.Lines(file)
	if err != nil {
		return err
	}
	if err := toml.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// wrangler returns the project's configuration for Wrangler, the tool of Cloudflare Workers, as a JSON object. It searches
// from dir upwards, and stops at the first folder with a package.json, or at root.
func wrangler(root, dir string) ([]byte, error) {
	for _, name := range []string{"wrangler.json", "wrangler.jsonc", "wrangler.toml"} {
		read := readJSONC
		settings := any(&map[string]json.RawMessage{}) // raw values keep the order of their keys
		if filepath.Ext(name) == ".toml" {
			read = readTOML
			settings = &map[string]any{}
		}
		err := read(filepath.Join(dir, name), settings)
		if err == nil {
			return json.Marshal(settings)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if readManifest(dir) != nil || dir == root || dir == filepath.Dir(dir) {
		return []byte("{}"), nil
	}
	return wrangler(root, filepath.Dir(dir))
}
