package scaffold

import (
	"io/fs"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// addPythonSDK copies the package guesthand into the project.
func (p *Project) addPythonSDK() error {
	files, err := fs.Glob(guest.Files, "python/lib/guesthand/*.py")
	for _, file := range files {
		source, err := guest.Files.ReadFile(file)
		if err != nil {
			return err
		}
		p.Files[strings.TrimPrefix(file, "python/lib/")] = source
	}
	return err
}
