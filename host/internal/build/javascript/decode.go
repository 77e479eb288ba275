package javascript

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// decoder is a plug-in for esbuild that loads the author's own files. It converts them to UTF-8, because esbuild assumes
// UTF-8 and silently replaces invalid bytes. It also makes the source changes that a bundle needs. more has the loaders for
// the extensions that esbuild does not know by itself.
func decoder(ctx context.Context, more map[string]api.Loader, npm *packages, tsc *compiler) api.Plugin {
	loaders := map[string]api.Loader{".js": api.LoaderJS, ".mjs": api.LoaderJS, ".cjs": api.LoaderJS, ".jsx": api.LoaderJSX,
		".ts": api.LoaderTS, ".mts": api.LoaderTS, ".cts": api.LoaderTS, ".tsx": api.LoaderTSX,
		".json": api.LoaderJSON, ".txt": api.LoaderText}
	maps.Copy(loaders, more)
	load := func(a api.OnLoadArgs) (unchanged api.OnLoadResult, err error) {
		loader, known := loaders[filepath.Ext(a.Path)]
		if !known || a.With["type"] == "bytes" || slices.Contains(strings.Split(filepath.ToSlash(a.Path), "/"), "node_modules") {
			return unchanged, nil
		}
		data, err := bounded.Text.Read(a.Path)
		if err != nil {
			return unchanged, err
		}
		text, err := saved.Text(data)
		if err != nil && !(errors.Is(err, saved.ErrNotUTF8) && onlyInComments(text, loader)) {
			return unchanged, fmt.Errorf("%s %w", filepath.Base(a.Path), err)
		}
		if loader == api.LoaderTS || loader == api.LoaderTSX {
			if text, err = tsc.prepared(ctx, a.Path, text, loader); err != nil {
				return unchanged, err
			}
		}
		if loader == api.LoaderJS || loader == api.LoaderTS {
			text = npm.patched(a.Path, forBundle(text, loader))
		}
		if loader != api.LoaderJSON && loader != api.LoaderText {
			text = withFunctionNames(text, loader)
		}
		if bytes.Equal(text, data) {
			return unchanged, nil
		}
		contents := string(text)
		return api.OnLoadResult{Contents: &contents, Loader: api.LoaderDefault, ResolveDir: filepath.Dir(a.Path)}, nil
	}
	return api.Plugin{Name: "decoder", Setup: func(bundler api.PluginBuild) {
		bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: "file"}, load)
	}}
}

// onlyInComments reports whether all invalid UTF-8 in a text is inside comments. That is so if the compiled code stays the
// same whichever letter replaces the invalid bytes.
func onlyInComments(text []byte, loader api.Loader) bool {
	with := func(letter string) api.TransformResult {
		return api.Transform(strings.ToValidUTF8(string(text), letter),
			api.TransformOptions{Loader: loader, MinifyWhitespace: true, LegalComments: api.LegalCommentsNone})
	}
	a := with("ä")
	b := with("ö")
	return len(a.Errors) == 0 && bytes.Equal(a.Code, b.Code)
}

// settingsEncoding describes the encoding of a file such as tsconfig.json, if a wrong encoding is why esbuild could not
// parse a line. Otherwise it returns "". esbuild reads these files itself, without the plug-in decoder.
func settingsEncoding(file, line string) string {
	if filepath.Ext(file) != ".json" || (utf8.ValidString(line) && !strings.Contains(line, "\x00")) {
		return ""
	}
	data, err := bounded.Text.Read(file)
	if err != nil { // the caller then reports esbuild's own error
		return ""
	}
	return saved.Form(data)
}
