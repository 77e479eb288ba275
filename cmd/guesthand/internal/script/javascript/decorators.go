package javascript

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const metadataWarning = "build cannot do what emitDecoratorMetadata in tsconfig.json asks for, so decorators see no types " +
	"of properties and parameters; if a library needs them, compile the project with tsc and build its output"

// splitHelpers cuts esbuild's output after its own helper functions. None of the author's text is among them.
func splitHelpers(code string) (helpers, files string) {
	at := max(0, strings.Index("\n"+code, "\n// "))
	return code[:at], code[at:]
}

// hasDecorators reports whether esbuild has compiled decorators of the kind that can have metadata.
func hasDecorators(code string) bool {
	helpers, _ := splitHelpers(code)
	return strings.Contains(helpers, " __decorateClass = ")
}

// withDecoratorHooks lets adapters/decorators.js see each decorator. Lines keep their numbers.
func withDecoratorHooks(code string) string {
	helpers, files := splitHelpers(code)
	for _, name := range []string{"__decorateClass", "__decorateParam"} {
		hook := fmt.Sprintf(` %[1]s = (...all) => globalThis.guesthand[Symbol.for("guesthand.runtime")].%[1]s(%[1]s$plain, ...all), `+
			`%[1]s$plain = `, name)
		helpers = strings.Replace(helpers, " "+name+" = ", hook, 1)
	}
	return helpers + files
}

// wantsMetadata reports whether emitDecoratorMetadata is on for one of the sources of a bundle that was made in dir.
func wantsMetadata(dir string, sourceMap []byte) (bool, error) {
	var m struct{ Sources []string }
	if err := json.Unmarshal(sourceMap, &m); err != nil {
		return false, err
	}
	seen := map[string]bool{}
	for _, source := range m.Sources {
		file := filepath.Join(dir, source)
		if packageOf(file) != "" || !slices.Contains([]string{".ts", ".tsx", ".mts", ".cts"}, filepath.Ext(file)) {
			continue
		}
		config := nearest(filepath.Dir(file), "tsconfig.json")
		if seen[config] {
			continue
		}
		seen[config] = true
		if on, err := metadataOption(config, nil); err != nil || (on != nil && *on) {
			return err == nil, err
		}
	}
	return false, nil
}

// metadataOption returns nil if neither a tsconfig.json nor those that it extends set the option. heirs extend this one.
func metadataOption(file string, heirs []string) (*bool, error) {
	if file == "" || slices.Contains(heirs, file) {
		return nil, nil
	}
	var config struct {
		Extends         any
		CompilerOptions struct{ EmitDecoratorMetadata *bool }
	}
	if err := readJSONC(file, &config); err != nil {
		return nil, err
	}
	if on := config.CompilerOptions.EmitDecoratorMetadata; on != nil {
		return on, nil
	}
	bases, several := config.Extends.([]any)
	if !several && config.Extends != nil {
		bases = []any{config.Extends}
	}
	for _, base := range slices.Backward(bases) {
		on, err := metadataOption(baseConfig(filepath.Dir(file), fmt.Sprint(base)), append(heirs, file))
		if on != nil || err != nil {
			return on, err
		}
	}
	return nil, nil
}

// baseConfig returns the file that an "extends" in dir names, or "".
func baseConfig(dir, base string) string {
	if name := packageName(base); name != "" {
		dir, base = installed(name, dir), "."+strings.TrimPrefix(base, name)
	}
	if dir == "" {
		return ""
	}
	if !filepath.IsAbs(base) {
		base = filepath.Join(dir, base)
	}
	for _, file := range []string{base, base + ".json", filepath.Join(base, "tsconfig.json")} {
		if info, err := os.Stat(file); err == nil && !info.IsDir() {
			return file
		}
	}
	return ""
}
