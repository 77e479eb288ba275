package host

import "io"

// DeployFrom is Deploy for a module that is still arriving.
func (h *Host) DeployFrom(job string, module io.Reader) error {
	return h.plugins.InstallFrom(job, module)
}
