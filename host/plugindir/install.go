package plugindir

import (
	"bytes"
	"fmt"
	"io"
	"path/filepath"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/synced"
)

// Install puts a module into the directory, as the newest version of a job. It returns before the module is loaded, and
// Status tells how that ends.
func (d *Directory) Install(job string, module []byte) error {
	return d.InstallFrom(job, bytes.NewReader(module))
}

// InstallFrom is Install for a module that is still arriving. After an error, the directory is as it was.
func (d *Directory) InstallFrom(job string, module io.Reader) error {
	if !config.ValidJob(job) {
		return fmt.Errorf("%q is not a valid name for a job", job)
	}
	return synced.WriteFrom(filepath.Join(d.o.Dir, job+moduleExt), module, 0o644) // scans ignore names with a leading dot
}
