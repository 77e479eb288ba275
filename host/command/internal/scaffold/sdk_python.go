package scaffold

import (
	"io/fs"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// embedded returns the files that match some patterns, by their paths below a folder.
func embedded(folder string, patterns ...string) (map[string][]byte, error) {
	all := map[string][]byte{}
	for _, pattern := range patterns {
		files, err := fs.Glob(guest.Files, folder+pattern)
		for i := 0; i < len(files) && err == nil; i++ {
			all[strings.TrimPrefix(files[i], folder)], err = guest.Files.ReadFile(files[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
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
