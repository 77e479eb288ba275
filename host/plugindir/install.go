package plugindir

import (
	"fmt"
	"path/filepath"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/synced"
)

// Install puts a module into the directory, as the newest version of a job. It returns before the module is loaded, and
// Status tells how that ends.
func (d *Directory) Install(job string, module []byte) error {
	if !config.ValidJob(job) {
		return fmt.Errorf("%q is not a valid name for a job", job)
	}
	return synced.WriteFile(filepath.Join(d.o.Dir, job+moduleExt), module, 0o644) // scans ignore names with a leading dot
}
