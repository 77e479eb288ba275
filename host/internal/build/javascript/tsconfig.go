package javascript

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// tsconfig describes a tsconfig.json. Its options include the compilerOptions that the file inherits.
type tsconfig struct {
	file    string
	options map[string]any
}

// readTSConfig reads a tsconfig.json and the files that it extends. If file is "", the result has no options. heirs lists
// the files that extend this file, to detect a cycle.
func readTSConfig(file string, heirs ...string) (tsconfig, error) {
	c := tsconfig{file, map[string]any{}}
	if file == "" || slices.Contains(heirs, file) {
		return c, nil
	}
	var own struct {
		Extends         any
		CompilerOptions map[string]any
	}
	if err := readJSONC(file, &own); err != nil {
		return c, err
	}
	bases, several := own.Extends.([]any)
	if !several && own.Extends != nil {
		bases = []any{own.Extends}
	}
	for _, name := range bases {
		base, err := readTSConfig(baseConfig(filepath.Dir(file), fmt.Sprint(name)), append(heirs, file)...)
		if err != nil {
			return c, err
		}
		maps.Copy(c.options, base.options)
	}
	maps.Copy(c.options, own.CompilerOptions)
	return c, nil
}

func (c tsconfig) isOn(option string) bool { return c.options[option] == true }

func (c tsconfig) word(option string) string {
	word, _ := c.options[option].(string)
	return strings.ToLower(word)
}

// hasOldTarget reports whether the option target makes tsc rewrite classes or async functions, which the runtime supports
// natively.
func (c tsconfig) hasOldTarget() bool {
	return slices.Contains([]string{"es3", "es5", "es6", "es2015", "es2016"}, c.word("target"))
}

// importsByRequire reports whether tsc compiles import * to a plain require.
func (c tsconfig) importsByRequire() bool {
	return c.moduleIsCommonJS() && !c.isOn("esModuleInterop")
}

// moduleIsCommonJS reports whether the option module is commonjs, which is also its default for the oldest targets.
func (c tsconfig) moduleIsCommonJS() bool {
	isDefault := c.word("module") == "" && slices.Contains([]string{"es3", "es5"}, c.word("target"))
	return isDefault || c.word("module") == "commonjs"
}

// makesCommonJS reports whether tsc compiles a file to CommonJS. packageJSON is the nearest package.json, or "".
func (c tsconfig) makesCommonJS(file, packageJSON string) bool {
	switch ext := filepath.Ext(file); {
	case ext == ".cts" || ext == ".mts":
		return ext == ".cts"
	case strings.HasPrefix(c.word("module"), "node"): // node16, nodenext and so on
		var project struct{ Type string }
		return packageJSON == "" || (readJSONC(packageJSON, &project) == nil && project.Type != "module")
	}
	return c.moduleIsCommonJS()
}

// baseConfig returns the file that a value of the key "extends" names, or "" if the file does not exist. dir is the folder
// of the tsconfig.json with that key.
func baseConfig(dir, base string) string {
	name := packageName(base)
	if name != "" {
		dir = installed(name, dir)
		base = "." + strings.TrimPrefix(base, name)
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
