package javascript

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/internal/build"
)

// esbuild follows the key "extends" of a tsconfig.json to any path, and asks no plug-in first. So for untrusted source, this
// file rewrites that key in the private copy to checked absolute paths inside the root.

// confineTSConfigs rewrites every tsconfig.json and jsconfig.json below root. If such a file inside a package cannot be
// confined, it is emptied. That does no harm, because esbuild does not apply these settings inside node_modules.
func confineTSConfigs(root string) error {
	var ofPackages []string
	done := map[string]bool{}
	err := filepath.WalkDir(root, func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !strings.EqualFold(entry.Name(), "tsconfig.json") && !strings.EqualFold(entry.Name(), "jsconfig.json"), entry.IsDir():
		case packageOf(file) != "":
			ofPackages = append(ofPackages, file)
		default:
			return confineTSConfig(root, file, done)
		}
		return nil
	})
	for _, file := range ofPackages {
		if err == nil && confineTSConfig(root, file, done) != nil {
			err = os.WriteFile(file, []byte("{}"), 0o600)
		}
	}
	return err
}

// confineTSConfig rewrites one file and the files that it extends. done holds the files that are already rewritten or are
// being rewritten.
func confineTSConfig(root, file string, done map[string]bool) (err error) {
	if file, err = filepath.EvalSymlinks(file); err != nil || done[file] {
		return err
	}
	done[file] = true
	defer func() { done[file] = err == nil }()
	settings := map[string]json.RawMessage{}
	if err := readJSONC(file, &settings); err != nil {
		return err
	}
	extends := settings["extends"]
	maps.DeleteFunc(settings, func(key string, _ json.RawMessage) bool { return strings.EqualFold(key, "extends") })
	if extends != nil {
		bases, err := confineBases(root, file, extends, done)
		if err != nil {
			return err
		}
		settings["extends"] = bases
	}
	text, err := json.Marshal(settings)
	if err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o600)
}

func confineBases(root, file string, extends json.RawMessage, done map[string]bool) (json.RawMessage, error) {
	bases := make([]string, 1)
	if json.Unmarshal(extends, &bases[0]) != nil && json.Unmarshal(extends, &bases) != nil {
		return nil, fmt.Errorf("%s: extends must be a path, or a list of paths", file)
	}
	for i, base := range bases {
		bases[i] = realPath(baseConfig(filepath.Dir(file), base))
		if !build.Within(root, bases[i]) {
			return nil, fmt.Errorf("%s extends %.200q, which is not inside --root", file, base)
		}
		if err := confineTSConfig(root, bases[i], done); err != nil {
			return nil, err
		}
	}
	return json.Marshal(bases)
}
