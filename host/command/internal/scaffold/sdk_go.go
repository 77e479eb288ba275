package scaffold

import (
	"bytes"
	"io/fs"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// addGoSDK copies the packages of the Go SDK into the project. In the copies, the imports between these packages refer to
// the project's copies.
func (p *Project) addGoSDK() error {
	return fs.WalkDir(guest.Files, "go", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := guest.Files.ReadFile(file)
		source = bytes.ReplaceAll(source,
			[]byte(`"github.com/guesthand/guesthand/abi/guest/go/`), []byte(`"handler/guesthand/`))
		p.Files["guesthand"+strings.TrimPrefix(file, "go")] = bytes.Replace(source,
			[]byte(`guesthand "github.com/guesthand/guesthand/abi/guest/go"`), []byte(`"handler/guesthand"`), 1)
		return err
	})
}
