package scaffold

import (
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/build/golang"
)

func copyPython(folder string) (copied, error) {
	files, err := pythonSDK()
	if err != nil {
		return copied{}, err
	}
	files["py.typed"] = nil
	dir := filepath.Join(folder, golang.SDKFolder)
	return copied{dir, "guesthand.client", "use it with: from guesthand.client import Client"},
		writeSDK(dir, files, "__init__.py", "_guesthand")
}

// pythonSDK returns the files of the package guesthand, with its client.
func pythonSDK() (map[string][]byte, error) {
	return embedded("python/lib/guesthand/", "*.py", "client/*.py")
}

// addPythonSDK copies the package guesthand into the project.
func (p *Project) addPythonSDK() error {
	files, err := pythonSDK()
	for name, text := range files {
		p.Files["guesthand/"+name] = text
	}
	return err
}
